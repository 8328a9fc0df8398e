package dispatcher

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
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
					return render.Live(t) && slices.ContainsFunc(t.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.ID == on.ID })
				})
				if knows && mayConnect(n) && d.liveness.Acked(n.ID, on.ID) < since && !slices.Contains(nodes, n.ID) {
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
	w.Change(func(tx *store.Tx) {
		for i := range nodes {
			n := &store.Node{Node: swarm.Node{ID: name(i)}}
			n.Status.State = swarm.NodeStateReady
			tx.Create(n)
			if i%3 > 0 {
				tx.Create(dispatchertest.Task("t"+name(i), []string{"web", "db"}[i%2], name(i), byte(20+i), swarm.TaskStateRunning))
			}
		}
	})
	d := w.start(Config{})
	for _, id := range []string{"tx01", "tx02"} { // of web, which all nodes know, and of db
		w.Set(id, swarm.TaskStateRunning, swarm.TaskStateShutdown)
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
				w.Change(func(tx *store.Tx) {
					n := *tx.Node(node)
					n.Status.State, n.Stopping = swarm.NodeStateDown, true // otherwise its acknowledgements revive it, as heartbeats
					tx.Update(&n)
				})
			} else {
				mesh := max(dr.revision-uint64(rng.IntN(2)), d.liveness.Acked(node, dispatchertest.MeshNet))
				d.liveness.Ack(node, protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: dr.revision, dispatchertest.MeshNet: mesh}})
			}
			if step == 0 {
				for _, n := range []string{"n1", "n2", "n3"} {
					d.liveness.Ack(n, protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: dr.revision, dispatchertest.MeshNet: dr.revision}})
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
	w.Add(dispatchertest.Task("d1", "db", "n1", 11, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("d2", "db", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	w.Change(func(tx *store.Tx) {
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

func TestDrainWaitsForRelayedAcks(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	leader := w.start(Config{DrainTimeout: time.Minute})
	f := w.start(Config{Config: liveness.Config{Leader: follower, Caller: &pipeCaller{to: leader}, Relay: 20 * time.Millisecond}, DrainTimeout: time.Minute})

	w.Set("w1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	withdrawn := w.Index()
	eventually.True(t, "the leader to see the drain", func() bool { i, ok := leader.cache.withdrawnIndex("w1"); return ok && i == withdrawn })
	type answer struct {
		reply protocol.DrainedReply
		err   error
	}
	answered := make(chan answer, 1)
	go func() {
		reply, err := f.askDrained(context.Background(), protocol.DrainedRequest{TaskID: "w1"})
		answered <- answer{reply, err}
	}()
	ack := func(d *Dispatcher, node string, revision uint64) {
		d.liveness.Heartbeat(node)
		d.liveness.Ack(node, protocol.Ack{Networks: map[string]uint64{dispatchertest.MeshNet: revision, dispatchertest.UserNet: revision}})
	}
	ack(leader, "n1", withdrawn)
	ack(f, "n3", withdrawn)
	ack(f, "n2", withdrawn-1)
	eventually.True(t, "acknowledgements of all nodes except n2", func() bool {
		late := leader.lateForTask("w1")
		return len(late) == 1 && late[0] == "n2"
	})
	select {
	case a := <-answered:
		t.Fatalf("drained before n2 acknowledged: %+v", a)
	default:
	}
	ack(f, "n2", withdrawn)
	if a := <-answered; a.err != nil || len(a.reply.Late) != 0 {
		t.Errorf("reply: %+v", a)
	}
}

func TestDrainReturnsLateNodes(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("d1", "db", "n1", 11, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("d2", "db", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{DrainTimeout: 100 * time.Millisecond})
	w.Set("d1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	eventually.True(t, "the drain to start", func() bool { _, ok := d.cache.withdrawnIndex("d1"); return ok })
	d.liveness.Ack("n1", protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: w.Index()}})
	reply, err := d.waitDrained(context.Background(), protocol.DrainedRequest{TaskID: "d1"})
	if err != nil || len(reply.Late) != 1 || reply.Late[0] != "n2" {
		t.Errorf("got %+v, %v", reply, err)
	}
	reply, err = d.waitDrained(context.Background(), protocol.DrainedRequest{TaskID: "no such task"})
	if err != nil || len(reply.Late) != 0 {
		t.Errorf("unknown task: %+v, %v", reply, err)
	}
}
