package membership

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

// A promotion never completes if the other managers cannot reach the worker's port. The user then demotes the node.
func TestDemotionDuringPromotion(t *testing.T) {
	t.Parallel()
	first, worker := newManagers(t, 1)[0], newTestMachine(t)
	control := first.Node().Manager
	var token string
	control.Store().View(func(v *store.View) { token = v.Cluster().JoinTokens.Worker })
	first.must(worker.Join(t.Context(), swarm.JoinRequest{
		ListenAddr: worker.addr, AdvertiseAddr: worker.addr, JoinToken: token, RemoteAddrs: []string{first.addr},
	}))
	first.must(store.Transact(t.Context(), control.Store(), control, func(tx *store.Tx) error {
		s := &store.Service{}
		s.ID, s.Spec.Name = store.NewID(), "web"
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 22377, TargetPort: 80}}}
		tx.Create(s)
		return nil
	}))
	changeRoleSlowly(t, first, worker, func(tx *store.Tx, n *store.Node) {
		n.Spec.Role = swarm.NodeRoleManager
		tx.Update(n)
	})
	eventually.True(t, "the worker runs as a manager", func() bool { return worker.Node().Manager != nil })
	first.change(worker, demote)
	eventually.True(t, "it is a worker again", func() bool {
		n := worker.Node()
		ended, _ := n.Ended()
		return n.Manager == nil && !ended && n.Agent.Connected()
	})
	if members := control.Members(); len(members) != 1 {
		t.Errorf("there are %d members of raft", len(members))
	}
}

func TestDemotedNodeStaysActive(t *testing.T) {
	t.Parallel()
	all := newManagers(t, 2)
	changeRoleSlowly(t, all[0], all[1], demote)
	eventually.True(t, "it is a worker", func() bool { return all[1].Node().Manager == nil && !all[1].stuck() })
}

// changeRoleSlowly checks the status of m while it restarts in another role.
func changeRoleSlowly(t *testing.T, first, m *testMachine, change func(*store.Tx, *store.Node)) {
	_, release := m.lock.own(t.Context()) // keeps the node between its roles
	defer release()
	first.change(m, change)
	eventually.True(t, "the node has ended", func() bool { ended, _ := m.Node().Ended(); return ended })
	_, manager := m.Manager()
	if s := m.Status(); s.State != swarm.LocalNodeStateActive || s.Error != "" || manager {
		t.Errorf("between its roles, the node has the status %+v, manager: %v; want an active worker", s, manager)
	}
	m.mu.Lock()
	m.roleChanged = time.Now().Add(-2 * roleChangeTime)
	m.mu.Unlock()
	if s := m.Status(); s.State != swarm.LocalNodeStatePending {
		t.Errorf("a stuck node is %s, want pending", s.State)
	}
}
