package services

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func TestScaleReplicatedService(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(replicas(3), nil)
		cl.advance(time.Second)
		cl.expect(3, "running", running)
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(5) })
		cl.advance(time.Second)
		cl.expect(5, "running", running)
		slots := map[int]bool{}
		for _, t := range cl.tasks(running) {
			slots[t.Slot] = true
		}
		for i := 1; i <= 5; i++ {
			if !slots[i] {
				t.Errorf("slot %d is empty", i)
			}
		}
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(2) })
		cl.advance(time.Second)
		cl.expect(2, "running", running)
		cl.expect(3, "to be removed", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRemove })
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(1000) })
		cl.advance(time.Second)
		cl.expect(1000, "running", running)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Service("svc")) })
		cl.advance(time.Second)
		cl.expect(1003, "to be removed", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRemove })
	})
}

func TestScaleDownRemovesIdleSlotsThenFullestNodes(t *testing.T) {
	mk := func(number int, node string, up bool) *slot {
		task := &store.Task{}
		task.NodeID = node
		return &slot{number: number, running: up, wanted: []*store.Task{task}}
	}
	kept, surplus := split([]*slot{
		mk(1, "a", true), mk(2, "a", true), mk(3, "b", true), mk(4, "a", true), mk(5, "b", false),
	}, 2)
	var got []int
	for _, s := range surplus {
		got = append(got, s.number)
	}
	if len(kept) != 2 || got[0] != 5 || got[1] != 4 || got[2] != 2 {
		t.Fatalf("removed slots %v", got)
	}
}

func TestTasksOfLostNodeAreReplaced(t *testing.T) {
	for name, lose := range map[string]func(*testCluster){
		"down":    func(cl *testCluster) { cl.node("n1", down) },
		"drained": func(cl *testCluster) { cl.node("n1", drain) },
		"removed": func(cl *testCluster) { cl.do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) }) },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(3)
				cl.createService(replicas(6), nil)
				cl.advance(time.Second)
				on1 := func(t *store.Task) bool { return t.NodeID == "n1" && tasklife.Wanted(t) }
				cl.expect(2, "on n1", on1)
				lose(cl)
				if name == "drained" {
					cl.advance(time.Second) // its tasks move one at a time
				}
				cl.expect(0, "meant to run on n1", on1)
				cl.advance(500 * time.Millisecond)
				cl.expect(6, "running", running)
				if name == "removed" {
					cl.expect(2, "orphaned", func(t *store.Task) bool { return t.Status.State == swarm.TaskStateOrphaned })
				}
			})
		})
	}
}

func TestRestartDelay(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), nil)
		cl.advance(time.Second)
		cl.endTask(cl.tasks(running)[0], swarm.TaskStateFailed)
		cl.advance(4900 * time.Millisecond)
		cl.expect(0, "running", running)
		cl.expect(1, "ready", func(t *store.Task) bool { return t.Status.State == swarm.TaskStateReady })
		cl.advance(300 * time.Millisecond)
		cl.expect(1, "running", running)
		cl.expect(2, "in total", all)
	})
}

func TestRestartDelayAfterFailureBeforeStart(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), nil)
		for range 110 { // Within 22 s, tasks start at 0 (twice, because the first has no delay), 5, 10, 15 and 20 s.
			cl.advance(200 * time.Millisecond)
			for _, t := range cl.tasks(func(t *store.Task) bool { return !tasklife.Ended(t) }) {
				cl.endTask(t, swarm.TaskStateRejected)
			}
		}
		cl.expect(6, "in total", all)
	})
}

func TestRestartPolicies(t *testing.T) {
	three, minute, none := uint64(3), time.Minute, time.Duration(0)
	for _, tc := range []struct {
		name   string
		policy swarm.RestartPolicy
		end    swarm.TaskState
		tasks  int
	}{
		{"any, complete", swarm.RestartPolicy{}, swarm.TaskStateComplete, 6},
		{"none", swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}, swarm.TaskStateFailed, 1},
		{"on-failure, complete", swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}, swarm.TaskStateComplete, 1},
		{"on-failure, failed", swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}, swarm.TaskStateFailed, 6},
		{"three attempts", swarm.RestartPolicy{MaxAttempts: &three}, swarm.TaskStateFailed, 4},
		{"three a minute", swarm.RestartPolicy{MaxAttempts: &three, Window: &minute}, swarm.TaskStateRejected, 4},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				tc.policy.Delay = &none
				cl.createService(replicas(1), func(s *swarm.ServiceSpec) { s.TaskTemplate.RestartPolicy = &tc.policy })
				for range 5 {
					cl.advance(time.Second)
					for _, t := range cl.tasks(running) {
						cl.endTask(t, tc.end)
					}
				}
				cl.expect(tc.tasks, "in total", all)
			})
		})
	}
}

func TestRestartWindow(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		one, window := uint64(1), 10*time.Second
		cl.nodes(1)
		cl.createService(replicas(1), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{MaxAttempts: &one, Window: &window}
		})
		for range 4 {
			cl.advance(20 * time.Second)
			cl.expect(1, "running", running)
			cl.endTask(cl.tasks(running)[0], swarm.TaskStateFailed)
		}
		cl.expect(5, "in total", all)
	})
}

func TestGlobalServiceRunsOnAllMatchingNodes(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.node("n3", func(n *store.Node) { n.Spec.Labels = map[string]string{"no": "1"} })
		cl.createService(swarm.ServiceMode{Global: &swarm.GlobalService{}}, func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.no!=1"}}
		})
		cl.advance(time.Second)
		cl.expect(2, "running", running)
		cl.node("n3", func(n *store.Node) { n.Spec.Labels = nil })
		cl.advance(time.Second)
		cl.expect(3, "running", running)
		cl.node("n2", func(n *store.Node) { n.Spec.Labels = map[string]string{"no": "1"} })
		cl.node("n1", drain)
		cl.advance(time.Second)
		cl.expect(1, "running", running)
		cl.node("n1", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityActive })
		cl.advance(time.Second)
		cl.expect(2, "running", running)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) })
		cl.advance(time.Second)
		cl.expect(1, "running", running)
	})
}

func TestNodeNoLongerMatchesConstraints(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(2), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.gone!=yes"}}
		})
		cl.advance(time.Second)
		cl.agentsPaused = true
		cl.node("n1", func(n *store.Node) { n.Spec.Labels = map[string]string{"gone": "yes"} })
		cl.expect(1, "running", running)
		cl.expect(1, "waiting for the old one to stop", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateReady })
		cl.advance(2 * time.Minute)
		cl.expect(2, "desired to run", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRunning })
	})
}

func TestConflictsAreRetried(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		n := 0
		cl.prop.Refuse(func(b store.Batch) error {
			if b.Changes[0].Kind != store.KindTask {
				return nil
			}
			if n++; n < 30 {
				return errors.Join(store.ErrSequence, errors.New("conflict"))
			}
			return nil
		})
		cl.createService(replicas(2), nil)
		cl.advance(5 * time.Second)
		cl.expect(2, "running", running)
	})
}

// Specs and long restart histories take much space in a batch. Then changes are split over
// smaller batches.
func TestOversizedBatchIsSplit(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		large := 0
		cl.prop.Refuse(func(b store.Batch) error {
			data, err := b.Encode()
			creates := slices.ContainsFunc(b.Changes, func(c store.Change) bool { return c.Action == store.Create && c.Kind == store.KindTask })
			if err == nil && creates && len(data) > 4000 {
				large++
				return store.ErrTooLarge
			}
			return err
		})
		cl.createService(replicas(40), nil)
		cl.advance(time.Minute)
		cl.expect(40, "running", running)
		if large == 0 {
			t.Error("no batch was too large")
		}
	})
}
