package allocator

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// change changes a task.
func (cl *testCluster) change(id string, fn func(*store.Task)) {
	cl.Helper()
	cl.do(func(tx *store.Tx) {
		t := *tx.Task(id)
		fn(&t)
		tx.Update(&t)
	})
}

// runOn marks a task as running on a node.
func (cl *testCluster) runOn(id, node string) {
	cl.Helper()
	cl.change(id, func(t *store.Task) { t.NodeID, t.Status.State = node, swarm.TaskStateRunning })
}

func stopping(t *store.Task) { t.DesiredState = swarm.TaskStateShutdown }
func removing(t *store.Task) { t.DesiredState = swarm.TaskStateRemove }
func stopped(t *store.Task)  { t.Status.State = swarm.TaskStateShutdown }

// createSuccessor creates the next task of a slot.
func (cl *testCluster) createSuccessor(id, service string, slot int) {
	cl.Helper()
	time.Sleep(time.Second) // the clock of the bubble
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.Slot = id, service, slot
	t.DesiredState, t.Status.State = swarm.TaskStateReady, swarm.TaskStateNew
	cl.create(t)
}

// addrs returns a task's addresses except those on the ingress network, or "" while it
// waits.
func (cl *testCluster) addrs(id string) (s string) {
	cl.view(func(v *store.View) {
		if t := v.Task(id); t != nil && len(t.NetworksAttachments) > 1 {
			s = fmt.Sprint(t.NetworksAttachments[1].Addresses)
		}
	})
	return s
}

func (cl *testCluster) expectAddrs(id, want string) {
	cl.Helper()
	if got := cl.addrs(id); got != want {
		cl.Errorf("%s has %q, want %q", id, got, want)
	}
}

// runStableCluster runs fn with a service whose slots keep their addresses. The service has
// two tasks on two nodes, with the addresses first and second.
func runStableCluster(t *testing.T, fn func(cl *testCluster, first, second string)) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNode("n1"), newNode("n2"), newNetwork("front", "10.7.0.0/24"))
		cl.service("db", []string{"front"})
		cl.setLabel("db", label.StableIP, "true")
		cl.tasks("db", 1, 2)
		cl.runOn("db.0001", "n1")
		cl.runOn("db.0002", "n2")
		fn(cl, cl.addrs("db.0001"), cl.addrs("db.0002"))
	})
}

func newNode(id string) *store.Node {
	n := &store.Node{}
	n.ID, n.Status.State = id, swarm.NodeStateReady
	return n
}

func TestSlotKeepsAddress(t *testing.T) {
	runStableCluster(t, func(cl *testCluster, first, second string) {
		cl.change("db.0001", stopping)
		cl.createSuccessor("next", "db", 1)
		cl.expectAddrs("next", "")
		cl.view(func(v *store.View) {
			const want = "waiting for task db.1 (db.0001) to stop and release its addresses (label mesh.stable-ip)"
			if s := v.Task("next").Status; s.Err != want {
				t.Errorf("status %+v", s)
			}
		})
		cl.change("db.0001", stopped)
		cl.expectAddrs("next", first)
		cl.expectAddrs("db.0002", second)
		// Removing the former task does not affect the slot's address.
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("db.0001")) })
		cl.createSuccessor("other", "db", 3)
		if a := cl.addrs("other"); a == first || a == "" {
			t.Errorf("another slot has %s", a)
		}
		// After a failure, the slot's address is kept for the next task, even if other
		// services need addresses.
		cl.change("next", func(t *store.Task) { t.Status.State = swarm.TaskStateFailed })
		cl.setLabel("db", label.StableIP, "true")
		cl.service("many", []string{"front"})
		cl.tasks("many", 1, 300)
		cl.createSuccessor("third", "db", 1)
		cl.expectAddrs("third", first)
	})
}

// A task that got the slot's address and never ran passes it on.
func TestSlotKeepsAddressAfterTaskThatNeverRan(t *testing.T) {
	runStableCluster(t, func(cl *testCluster, first, _ string) {
		cl.change("db.0001", func(t *store.Task) { stopping(t); stopped(t) })
		cl.createSuccessor("pending", "db", 1)
		cl.expectAddrs("pending", first)
		cl.change("pending", stopping)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("pending")) })
		cl.service("many", []string{"front"})
		cl.tasks("many", 1, 300)
		cl.createSuccessor("last", "db", 1)
		cl.expectAddrs("last", first)
	})
}

func TestSlotOnLostNode(t *testing.T) {
	runStableCluster(t, func(cl *testCluster, first, _ string) {
		cl.change("db.0001", stopping)
		cl.createSuccessor("next", "db", 1)
		cl.expectAddrs("next", "")
		cl.do(func(tx *store.Tx) {
			n := *tx.Node("n1")
			n.Status.State = swarm.NodeStateDown
			tx.Update(&n)
		})
		cl.expectAddrs("next", first)
		cl.expectAddrs("db.0001", "") // otherwise two tasks would have the address
		cl.change("db.0001", stopped)
		cl.change("next", stopping)
		cl.change("next", stopped)
		cl.createSuccessor("third", "db", 1)
		cl.expectAddrs("third", first)
	})
}

func TestEndedSlotsReleaseAddresses(t *testing.T) {
	runStableCluster(t, func(cl *testCluster, first, second string) {
		cl.change("db.0001", func(t *store.Task) { stopping(t); stopped(t) })
		cl.change("db.0002", removing) // the service is scaled down
		cl.change("db.0002", stopped)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("db.0002")) })
		cl.service("many", []string{"front"})
		cl.tasks("many", 1, 300)
		has := func(addr string) (yes bool) {
			cl.view(func(v *store.View) {
				for _, t := range v.TasksOfService("many") {
					yes = yes || len(t.NetworksAttachments) > 1 && fmt.Sprint(t.NetworksAttachments[1].Addresses) == addr
				}
			})
			return yes
		}
		if has(first) || !has(second) {
			t.Errorf("first %v, second %v", has(first), has(second))
		}
		cl.setLabel("db", label.StableIP, "false")
		if !has(first) {
			t.Error("the slot's address was not released when the label was removed")
		}
	})
}

func TestNewLeaderKeepsSlots(t *testing.T) {
	runStableCluster(t, func(cl *testCluster, first, second string) {
		cl.change("db.0001", func(t *store.Task) { stopping(t); stopped(t) })
		cl.createSuccessor("a.next", "db", 1) // its ID sorts before that of its predecessor
		cl.runOn("a.next", "n1")
		cl.change("db.0002", func(t *store.Task) { t.Status.State = swarm.TaskStateFailed })
		cl.stop()
		cl.start()
		cl.service("many", []string{"front"})
		cl.tasks("many", 1, 300)
		cl.createSuccessor("z.next", "db", 2)
		cl.expectAddrs("z.next", second)
		cl.change("a.next", func(t *store.Task) { t.Status.State = swarm.TaskStateFailed })
		cl.createSuccessor("z.third", "db", 1)
		cl.expectAddrs("z.third", first)
	})
}

// After a rejected batch, the slot's address still belongs to its former task.
func TestRejectedInheritance(t *testing.T) {
	runStableCluster(t, func(cl *testCluster, first, _ string) {
		refused := 0
		cl.prop.Refuse(func(b store.Batch) error {
			for _, c := range b.Changes {
				if n, ok := c.Object.(*store.Task); ok && n.ID == "next" && c.Action == store.Update && refused < 25 {
					refused++
					return store.ErrSequence
				}
			}
			return nil
		})
		cl.change("db.0001", func(t *store.Task) { stopping(t); stopped(t) })
		cl.createSuccessor("next", "db", 1)
		time.Sleep(time.Minute)
		cl.expectAddrs("next", first)
		if refused != 25 {
			t.Errorf("%d batches were refused", refused)
		}
	})
}

// Random changes of tasks, nodes and leaders. A slot must keep its address, and no two
// running tasks may share one.
func TestRandomSlotChanges(t *testing.T) {
	for seed := range uint64(5) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			runStableCluster(t, func(cl *testCluster, first, second string) {
				want := map[int]string{1: first, 2: second}
				current := map[int]string{1: "db.0001", 2: "db.0002"}
				cl.service("others", []string{"front"})
				for i := range 60 {
					slot := 1 + rng.IntN(2)
					switch rng.IntN(7) {
					case 0:
						cl.stop()
						cl.start()
					case 1:
						cl.tasks("others", 10*i, 10*i+rng.IntN(5))
					case 2:
						cl.do(func(tx *store.Tx) {
							for _, t := range tx.TasksOfService("others") {
								if rng.IntN(2) == 0 {
									tx.Remove(t)
								}
							}
						})
					default:
						old := current[slot]
						cl.stopTask(rng, old)
						current[slot] = fmt.Sprintf("%c%d.%d", 'a'+rune(rng.IntN(26)), slot, i)
						cl.createSuccessor(current[slot], "db", slot)
						cl.endTask(rng, old)
						cl.runOn(current[slot], "n1")
					}
					cl.checkConflicts()
					for slot, id := range current {
						cl.expectAddrs(id, want[slot])
					}
					if t.Failed() {
						t.Fatalf("at step %d", i)
					}
				}
			})
		})
	}
}

// stopTask shuts a task down or lets it fail.
func (cl *testCluster) stopTask(rng *rand.Rand, id string) {
	cl.Helper()
	if rng.IntN(2) == 0 {
		cl.change(id, stopping)
		return
	}
	cl.change(id, func(t *store.Task) { stopping(t); t.Status.State = swarm.TaskStateFailed })
}

// endTask reports that a task has stopped, and may remove it.
func (cl *testCluster) endTask(rng *rand.Rand, id string) {
	cl.Helper()
	cl.do(func(tx *store.Tx) {
		if t := tx.Task(id); !tasklife.Ended(t) {
			next := *t
			stopped(&next)
			tx.Update(&next)
		}
	})
	if rng.IntN(2) == 0 && !strings.HasPrefix(id, "db") {
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task(id)) })
	}
}
