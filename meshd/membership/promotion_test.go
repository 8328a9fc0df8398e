package membership

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func promote(tx *store.Tx, n *store.Node) {
	n.Spec.Role = swarm.NodeRoleManager
	tx.Update(n)
}

// publishControlPort keeps new managers out of raft, until the function that it returns is called.
func (m *testMachine) publishControlPort() (undo func()) {
	control, s := m.Node().Manager, &store.Service{}
	s.ID, s.Spec.Name = store.NewID(), "web"
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 22377, TargetPort: 80}}}
	write := func(change func(*store.Tx)) {
		m.must(store.Transact(m.t.Context(), control.Store(), control, func(tx *store.Tx) error { change(tx); return nil }))
	}
	write(func(tx *store.Tx) { tx.Create(s) })
	return func() { write(func(tx *store.Tx) { tx.Remove(tx.Service(s.ID)) }) }
}

// hasVoter reports whether the manager m counts the vote of other.
func (m *testMachine) hasVoter(other *testMachine) bool {
	return slices.ContainsFunc(m.Node().Manager.Members(), func(c consensus.Member) bool { return c.Addr == other.addr && c.Voter })
}

// awaitVote waits until other is a working manager, whose vote m counts.
func (m *testMachine) awaitVote(other *testMachine) {
	m.t.Helper()
	eventually.True(m.t, "the promoted node votes, and has the cluster's state", func() bool {
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Second)
		defer cancel()
		control := other.Node().Manager
		return m.hasVoter(other) && control != nil && control.Barrier(ctx) == nil
	})
}

// The node has left raft, but is promoted before it has learned of its demotion.
func TestPromotionDuringDemotion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		count, demoted int
		off, expired   bool
	}{
		"one of two":      {count: 2, demoted: 1},
		"leader of two":   {count: 2},
		"leader of three": {count: 3},
		"off":             {count: 3, demoted: 2, off: true},
		"expired":         {count: 3, demoted: 2, off: true, expired: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := newManagers(t, c.count)
			demoted, other := all[c.demoted], all[(c.demoted+1)%c.count]
			if c.off {
				demoted.stop()
			}
			other.change(demoted, demote)
			eventually.True(t, "it has left raft", func() bool { return !other.hasVoter(demoted) })
			other.change(demoted, promote)
			if c.expired {
				demoted.expireCertificate(other)
			}
			if c.off {
				demoted.start()
			}
			other.awaitVote(demoted)
		})
	}
}

func TestRestartDuringPromotion(t *testing.T) {
	t.Parallel()
	all := withWorker(t, 1)
	first, worker := all[0], all[1]
	free := first.publishControlPort()
	first.change(worker, promote)
	eventually.True(t, "the worker runs as a manager", func() bool { return worker.Node().Manager != nil })
	worker.stop()
	free()
	worker.start()
	first.awaitVote(worker)
}

// A promotion never completes if the other managers cannot reach the worker's port. The user then demotes the node.
func TestDemotionDuringPromotion(t *testing.T) {
	t.Parallel()
	all := withWorker(t, 1)
	first, worker := all[0], all[1]
	first.publishControlPort()
	changeRoleSlowly(t, first, worker, promote)
	eventually.True(t, "the worker runs as a manager", func() bool { return worker.Node().Manager != nil })
	first.change(worker, demote)
	eventually.True(t, "it is a worker again", func() bool {
		n := worker.Node()
		ended, _ := n.Ended()
		return n.Manager == nil && !ended && n.Agent.Connected()
	})
	if members := first.Node().Manager.Members(); len(members) != 1 {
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
