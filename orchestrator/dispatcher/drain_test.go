package dispatcher

import (
	"fmt"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/eventually"
)

// lateForTask returns the nodes that may still connect to a task.
func (d *Dispatcher) lateForTask(task string) []string {
	dr, _ := d.newDrain(task)
	return d.lateNodes(dr)
}

// expectedLate is lateForTask without caches.
func (d *Dispatcher) expectedLate(task string, since uint64) (nodes []string) {
	d.cfg.Store.View(func(v *store.View) {
		for _, n := range v.Nodes() {
			for _, on := range d.announcedOn(v, v.Task(task)) {
				knows := on.Spec.Ingress || slices.ContainsFunc(v.TasksOnNode(n.ID), func(t *store.Task) bool {
					return live(t) && slices.ContainsFunc(t.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.ID == on.ID })
				})
				if knows && mayConnect(n) && d.ledger.acked(n.ID, on.ID) < since && !slices.Contains(nodes, n.ID) {
					nodes = append(nodes, n.ID)
				}
			}
		}
	})
	return nodes
}

// Nodes acknowledge in any order, and some go down.
func TestDrainWaitsForEveryNode(t *testing.T) {
	rng := newRand(t)
	w := newTestCluster(t)
	const nodes = 30
	name := func(i int) string { return fmt.Sprintf("x%02d", i) }
	w.change(func(tx *store.Tx) {
		for i := range nodes {
			n := &store.Node{Node: swarm.Node{ID: name(i)}}
			n.Status.State = swarm.NodeStateReady
			tx.Create(n)
			if i%3 > 0 {
				tx.Create(task("t"+name(i), []string{"web", "db"}[i%2], name(i), byte(20+i), swarm.TaskStateRunning))
			}
		}
	})
	d := w.start(Config{})
	for _, id := range []string{"tx01", "tx02"} { // of web, which all nodes know, and of db
		w.set(id, swarm.TaskStateRunning, swarm.TaskStateShutdown)
		eventually.True(t, "the drain to start", func() bool { _, ok := d.cache.withdrawnIndex(id); return ok })
		dr, withdrawn := d.newDrain(id)
		if !withdrawn {
			t.Fatalf("%s is not withdrawn", id)
		}
		for waiting, step := true, 0; waiting; step++ {
			node := name(rng.IntN(nodes))
			if step > 10*nodes {
				node = append(d.expectedLate(id, dr.revision), node)[0]
			}
			if rng.IntN(10) == 0 {
				w.change(func(tx *store.Tx) {
					n := *tx.Node(node)
					n.Status.State = swarm.NodeStateDown
					tx.Update(&n)
				})
			} else {
				mesh := max(dr.revision-uint64(rng.IntN(2)), d.ledger.acked(node, meshNet))
				d.ledger.recordAck(node, map[string]uint64{userNet: dr.revision, meshNet: mesh})
			}
			if step == 0 {
				for _, n := range []string{"n1", "n2", "n3"} {
					d.ledger.recordAck(n, map[string]uint64{userNet: dr.revision, meshNet: dr.revision})
				}
			}
			late, want := d.lateNodes(dr), d.expectedLate(id, dr.revision)
			if slices.Sort(want); !slices.Equal(late, want) {
				t.Fatalf("%s, step %d: late %v, want %v", id, step, late, want)
			}
			if waiting = d.stillWaiting(&dr); waiting != (len(want) > 0) {
				t.Fatalf("%s, step %d: waits: %t, for %v", id, step, waiting, want)
			}
		}
	}
}

// When many tasks leave a network at once, its subscribers are read once.
func TestDrainsShareSubscribers(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("d1", "db", "n1", 11, swarm.TaskStateRunning))
	w.add(task("d2", "db", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	w.change(func(tx *store.Tx) {
		for _, id := range []string{"d1", "d2"} {
			next := *tx.Task(id)
			next.DesiredState = swarm.TaskStateShutdown
			tx.Update(&next)
		}
	})
	eventually.True(t, "the drains to start", func() bool { _, ok := d.cache.withdrawnIndex("d2"); return ok })
	first, _ := d.newDrain("d1")
	second, _ := d.newDrain("d2")
	if len(first.subscribers) != 1 || len(first.subscribers[0].nodes) != 2 || &first.subscribers[0].nodes[0] != &second.subscribers[0].nodes[0] {
		t.Errorf("%+v, %+v", first, second)
	}
	if d.stillWaiting(&first); len(second.subscribers[0].nodes) != 2 {
		t.Error("one drain modified the subscribers of another")
	}
}

func TestAckWithInvalidNetworkID(t *testing.T) {
	for id, ok := range map[string]bool{store.NewID(): true, "<<<<<<<<<<<<<<<<<<<<<<<<<": false, "": false, store.NewID() + "0": false} {
		if err := checkAck(protocol.Ack{Networks: map[string]uint64{id: 1}}); (err == nil) != ok {
			t.Errorf("%q: %v", id, err)
		}
	}
}
