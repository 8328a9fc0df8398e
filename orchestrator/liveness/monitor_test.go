package liveness

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// testCluster is a store with the nodes n1, n2 and n3. It implements Sessions.
type testCluster struct {
	t        *testing.T
	store    *store.Store
	proposer *storetest.Proposer
	sessions atomic.Int64
}

func newTestCluster(t *testing.T) *testCluster {
	w := &testCluster{t: t}
	w.store, w.proposer = storetest.New()
	w.change(func(tx *store.Tx) {
		for _, id := range []string{"n1", "n2", "n3"} {
			tx.Create(&store.Node{Node: swarm.Node{ID: id, Status: swarm.NodeStatus{State: swarm.NodeStateReady}}})
		}
	})
	return w
}

func (w *testCluster) Nodes() []string { return make([]string, w.sessions.Load()) }

func (w *testCluster) Disconnect(count int) { w.sessions.Add(-min(int64(count), w.sessions.Load())) }

func (w *testCluster) change(fn func(*store.Tx)) { storetest.Do(w.t, w.store, w.proposer, fn) }

func (w *testCluster) node(id string) *store.Node {
	var out *store.Node
	w.store.View(func(v *store.View) { out = v.Node(id) })
	return out
}

// start runs a monitor in virtual time until the test ends. By default it leads.
func (w *testCluster) start(cfg Config) *Monitor {
	cfg.Store, cfg.Proposer = w.store, w.proposer
	if cfg.Leader == nil {
		cfg.Leader = func() (string, string, bool) { return "n1", "n1:2377", true }
	}
	m, ctx := New(cfg, w), w.t.Context()
	watcher := w.store.Watch(func(v *store.View) { m.Observe(v, nil) })
	w.t.Cleanup(watcher.Close)
	go m.Run(ctx)
	go func() {
		for c := range watcher.C {
			w.store.View(func(v *store.View) { m.Observe(v, c.Events) })
		}
	}()
	return m
}

func TestUnknownNodesAreNotKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		m := w.start(Config{})
		for _, node := range []string{"n1", "n2", "unknown"} {
			m.Heartbeat(node)
			m.Ack(node, protocol.Ack{Networks: map[string]uint64{"net": 7}})
		}
		synctest.Wait()
		w.change(func(tx *store.Tx) { tx.Remove(tx.Node("n2")) })
		synctest.Wait()
		m.recordRelayed("n1", map[string]uint64{"net": 6}) // late, from the node's former manager
		if own, _ := m.LastAck("n1"); own.Networks["net"] != 7 {
			t.Errorf("a relay replaced the node's own acknowledgement: %v", own)
		}
		m.Ack("n1", protocol.Ack{Networks: map[string]uint64{"net": 7}})
		if m.Acked("n1", "net") != 7 || m.ledger.nodes["n2"] != nil || m.ledger.nodes["unknown"] != nil {
			t.Errorf("the ledger has %v, want n1 at revision 7 and only nodes of the store", m.ledger.nodes)
		}
	})
}

func TestLeaseFollowsTheSizeOfTheCluster(t *testing.T) {
	m := New(Config{}, nil)
	for nodes, want := range map[int]time.Duration{nodesPerPeriod - 1: 3 * time.Second, nodesPerPeriod: 6 * time.Second} {
		if m.scaleHeartbeat(nodes, store.DefaultHeartbeat); m.lease() != want || m.downAfter() != want {
			t.Errorf("%d nodes are late after %v and down after %v, want %v", nodes, m.lease(), m.downAfter(), want)
		}
	}
}
