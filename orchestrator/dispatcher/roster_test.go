package dispatcher

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// Nodes change at random. Readers that skip some changes must end up with the same state as a
// new reader.
func TestRoster(t *testing.T) {
	rng := newRand(t)
	s, prop := storetest.New()
	c := newCache(time.Now)
	w := s.Watch(nil)
	defer w.Close()
	storetest.Do(t, s, prop, func(tx *store.Tx) { // without any manager, no list of managers would be sent
		n := &store.Node{}
		n.ID, n.ManagerStatus = "m", &swarm.ManagerStatus{Addr: "m:2377"}
		tx.Create(n)
	})
	var readers [3]rosterReader
	for step := range 300 {
		storetest.Do(t, s, prop, func(tx *store.Tx) { changeNode(tx, rng) })
		for len(w.C) > 0 {
			c.apply(*<-w.C, newChangeSet())
		}
		if step == 150 {
			s.View(func(v *store.View) { c.reset(v.Index(), nil) })
		}
		s.View(func(v *store.View) {
			var fresh rosterReader
			fresh.read(v, newCache(time.Now))
			for i := range readers {
				if rng.IntN(i+1) > 0 {
					continue
				}
				r := &readers[i]
				r.read(v, c)
				same := func(a, b protocol.Node) bool { return a.Hostname == b.Hostname && a.Down == b.Down }
				if !maps.EqualFunc(r.nodes, fresh.nodes, same) || !slices.Equal(r.managers, fresh.managers) {
					t.Fatalf("step %d: reader %d has %v and %v, want %v and %v", step, i, r.nodes, r.managers, fresh.nodes, fresh.managers)
				}
			}
		})
	}
}

type rosterReader struct {
	position uint64
	nodes    map[string]protocol.Node
	managers []swarm.Peer
}

func (r *rosterReader) read(v *store.View, c *cache) {
	if r.nodes == nil {
		r.nodes = map[string]protocol.Node{}
	}
	changes, position, ok := c.rosterSince(v, r.position)
	if r.position = position; !ok {
		r.position, r.nodes = 0, nil
		r.read(v, c) // like a new session
		return
	}
	m := changes.Value
	for _, n := range m.Nodes {
		r.nodes[n.ID] = n
	}
	for _, id := range m.NodesGone {
		delete(r.nodes, id)
	}
	if m.Managers != nil {
		r.managers = m.Managers
	}
}

// changeNode creates, changes or removes a random node.
func changeNode(tx *store.Tx, rng *rand.Rand) {
	n := &store.Node{}
	n.ID = fmt.Sprint("n", rng.IntN(10))
	old := tx.Node(n.ID)
	switch {
	case old == nil:
		n.Description.Hostname = n.ID
		if rng.IntN(3) == 0 {
			n.ManagerStatus = &swarm.ManagerStatus{Addr: n.ID + ":2377"}
		}
		tx.Create(n)
	case rng.IntN(3) == 0:
		tx.Remove(old)
	default:
		next := *old
		next.Description.Hostname = fmt.Sprint("host", rng.IntN(3))
		next.Status.State = []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown}[rng.IntN(2)]
		tx.Update(&next)
	}
}

func TestRosterSendsOnlyChanges(t *testing.T) {
	s, prop := storetest.New()
	c := newCache(time.Now)
	w := s.Watch(nil)
	defer w.Close()
	storetest.Do(t, s, prop, func(tx *store.Tx) {
		for i := range 100 {
			n := &store.Node{}
			n.ID = fmt.Sprint("n", i)
			tx.Create(n)
		}
	})
	var first, second *changelog.Delta[protocol.Message]
	var at uint64
	s.View(func(v *store.View) { first, at, _ = c.rosterSince(v, 0) })
	storetest.Do(t, s, prop, func(tx *store.Tx) {
		n := *tx.Node("n7")
		n.Status.State = swarm.NodeStateDown
		tx.Update(&n)
		tx.Remove(tx.Node("n8"))
	})
	for len(w.C) > 0 {
		c.apply(*<-w.C, newChangeSet())
	}
	s.View(func(v *store.View) { second, _, _ = c.rosterSince(v, at) })
	if m := second.Value; len(first.Value.Nodes) != 100 || len(m.Nodes) != 1 || m.Nodes[0].ID != "n7" || !slices.Equal(m.NodesGone, []string{"n8"}) {
		t.Errorf("first %d nodes, then %+v, removed %v", len(first.Value.Nodes), m.Nodes, m.NodesGone)
	}
}

// Machines may join and leave again and again. Those that are gone must not stay in memory.
func TestRosterForgetsRemovedNodes(t *testing.T) {
	s, prop := storetest.New()
	c := newCache(time.Now)
	w := s.Watch(nil)
	defer w.Close()
	change := func(fn func(*store.Tx)) {
		storetest.Do(t, s, prop, fn)
		for len(w.C) > 0 {
			changes := newChangeSet()
			c.apply(*<-w.C, changes)
		}
	}
	var follower, late rosterReader
	change(func(tx *store.Tx) { tx.Create(&store.Node{Node: swarm.Node{ID: "stays"}}) })
	s.View(func(v *store.View) { late.read(v, c) })
	for i := range 3 * changelog.MinChanges {
		id := fmt.Sprint("n", i)
		change(func(tx *store.Tx) { tx.Create(&store.Node{Node: swarm.Node{ID: id}}) })
		s.View(func(v *store.View) { follower.read(v, c) })
		change(func(tx *store.Tx) { tx.Remove(tx.Node(id)) })
		s.View(func(v *store.View) { follower.read(v, c) })
	}
	s.View(func(v *store.View) {
		if _, _, ok := c.rosterSince(v, late.position); ok {
			t.Error("a reader that has missed removed nodes does not start anew")
		}
		late.read(v, c)
	})
	for name, r := range map[string]rosterReader{"follower": follower, "late reader": late} {
		if len(r.nodes) != 1 || r.nodes["stays"].ID == "" {
			t.Errorf("the %s knows %d nodes", name, len(r.nodes))
		}
	}
}

func TestSessionsCarryNewGossipKeys(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	d := w.start(Config{})
	a := connect(t, d, "n1")
	<-a.messages
	for _, name := range []string{"one", "two"} {
		w.Change(func(tx *store.Tx) {
			var next store.Cluster
			if c := tx.Cluster(); c != nil {
				next = *c
			}
			next.GossipKeys = []store.GossipKey{{Key: []byte(name), InUse: true}}
			if tx.Cluster() == nil {
				tx.Create(&next)
			} else {
				tx.Update(&next)
			}
		})
		a.until("key "+name, func(m *protocol.Message) bool {
			return len(m.GossipKeys) == 1 && string(m.GossipKeys[0]) == name
		})
	}
}
