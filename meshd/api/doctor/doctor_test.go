package doctor

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/store"
)

// Without a leader, the store still has all managers as ready.
func TestQuorumAsksTheManagers(t *testing.T) {
	_, c := membertest.New(t)
	var nodes []*store.Node
	for _, name := range []string{"two", "three"} {
		nodes = append(nodes, membertest.SwarmNode(name+"id", name, swarm.NodeRoleManager, swarm.NodeStateReady))
		c.Create(t, nodes[len(nodes)-1])
	}
	c.Silent, c.BarrierErr = []string{"twoid", "threeid"}, errors.New("no leader")
	if f := quorum(t.Context(), c, nodes); f.Level != doctor.Problem || !strings.HasPrefix(f.Says, "1 of 3 managers") || !strings.HasSuffix(f.Says, "two, three") {
		t.Errorf("one manager is left: %+v", f)
	}
	c.Silent = nil
	if f := quorum(t.Context(), c, nodes); f.Level != doctor.Problem || strings.Contains(f.Advice, "--force-new-cluster") {
		t.Errorf("all managers answer, but have no leader: %+v", f)
	}
}

func TestNodesThatTakeNoPart(t *testing.T) {
	for _, state := range []swarm.LocalNodeState{swarm.LocalNodeStateError, swarm.LocalNodeStateLocked, swarm.LocalNodeStatePending} {
		node := new(membertest.Node)
		node.SetState(state, nil)
		if found := (&Handlers{Node: node}).membershipFindings(doctor.Report{}); len(found) != 1 || found[0].Level != doctor.Problem {
			t.Errorf("%s: found %+v, want one problem", state, found)
		}
	}
}

func TestVersionsThatDoNotStart(t *testing.T) {
	for _, test := range []struct {
		hold     store.Hold
		message  string
		problems int
	}{
		{store.Hold{Failed: true}, "update paused because pre-start step 1 of 1 failed", 1},
		{store.Hold{}, "waiting for service migrat to be created", 1},
		{store.Hold{}, "waiting for service migrate to be completed", 0},
	} {
		_, c := membertest.New(t)
		s := &store.Service{Hold: &test.hold}
		s.ID, s.Spec.Name, s.UpdateStatus = "webid", "web", &swarm.UpdateStatus{Message: test.message}
		c.Create(t, s)
		if found := deployFindings(c); len(found) != test.problems {
			t.Errorf("%s: found %+v, want %d problems", test.message, found, test.problems)
		}
	}
}

func TestHeldVersionLeavesAPortOpen(t *testing.T) {
	_, c := membertest.New(t)
	s := &store.Service{Hold: &store.Hold{Serving: 1}}
	s.ID, s.Spec.Name = "webid", "web"
	s.PreviousSpec = &swarm.ServiceSpec{EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 80}}}}
	c.Create(t, s)
	if found := accessFindings(t.Context(), c); len(found) != 1 || !strings.Contains(found[0].Says, "service/web has not started") {
		t.Errorf("found %+v, want the held service", found)
	}
}

func TestConflicts(t *testing.T) {
	first, second := &store.Node{}, &store.Node{}
	first.ID, first.Description.Hostname = "one", "web"
	second.ID, second.Description.Hostname = "two", "other"
	d := identity.Decide([]*store.Node{first, second}, second, identity.Claim{Hostname: "web"})
	second.Description.Hostname, second.Status.Message = d.Hostname, d.Conflict
	found := conflicts([]*store.Node{first, second})
	if len(found) != 1 || found[0].Level != doctor.Problem || !strings.Contains(found[0].Says, "node one had the hostname web first") {
		t.Errorf("found %+v", found)
	}
}
