package doctor

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/doctor"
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
	if f := new(Handlers).clusterFindings(t.Context(), c, nodes, nil)[0]; f.Level != doctor.Problem || !strings.Contains(f.Says, "out of date: 1 of 3 managers") || !strings.HasSuffix(f.Says, "two, three") {
		t.Errorf("one manager is left: %+v", f)
	}
	c.Silent = nil
	if f := new(Handlers).clusterFindings(t.Context(), c, nodes, nil)[0]; f.Level != doctor.Problem || strings.Contains(f.Advice, "--force-new-cluster") {
		t.Errorf("all managers answer, but have no leader: %+v", f)
	}
}

func TestNodesThatTakeNoPart(t *testing.T) {
	for _, state := range []swarm.LocalNodeState{swarm.LocalNodeStateError, swarm.LocalNodeStateLocked, swarm.LocalNodeStatePending} {
		node := new(membertest.Node)
		node.SetState(state, nil)
		found := (&Handlers{Node: node}).membershipFindings(t.Context(), doctor.Report{})
		if len(found) != 1 || found[0].Level != doctor.Problem {
			t.Errorf("%s: found %+v, want one problem", state, found)
		}
	}
}

func TestProblemsCountOnceUnlessSilenced(t *testing.T) {
	_, c := membertest.New(t)
	c.Silent = []string{"two"}
	c.Create(t, membertest.SwarmNode("two", "two", swarm.NodeRoleManager, swarm.NodeStateDown),
		&store.Problem{ID: "a", Subject: store.Subject{ID: "two"}, Check: "node", Severity: store.SeverityError, Cause: "two is down"},
		&store.Problem{ID: "b", Subject: store.Subject{ID: "three"}, Check: "disk", Severity: store.SeverityWarning},
		&store.Problem{ID: "c", Severity: store.SeverityNote}, &store.Silence{ProblemID: "b", Until: time.Now().Add(time.Hour)})
	full := doctor.Finding{Check: "disk", Level: doctor.Problem}
	reports := []doctor.Report{{Node: "two", Error: "down"}, {Node: "three", Findings: []doctor.Finding{full}}, {Node: "four", Findings: []doctor.Finding{full}}, {Node: "five", Error: "late"}}
	found := new(Handlers).clusterFindings(t.Context(), c, nil, reports)
	if found[0].Level != doctor.Problem || !strings.HasPrefix(found[1].Says, "silenced") || slices.ContainsFunc(found[1:], func(f doctor.Finding) bool { return f.Level == doctor.Problem }) {
		t.Errorf("found %+v, want one problem, and one that is silenced", found)
	}
	if !reports[0].Listed || len(reports[1].Findings) != 0 || len(reports[2].Findings) != 1 || reports[3].Listed {
		t.Errorf("reports %+v, want only what the list lacks", reports)
	}
}
