package services

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/tasklife/reasons"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func replicatedJob(total, atOnce uint64) swarm.ServiceMode {
	return swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{TotalCompletions: &total, MaxConcurrent: &atOnce}}
}

func globalJob() swarm.ServiceMode { return swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}} }

func completed(t *store.Task) bool { return t.Status.State == swarm.TaskStateComplete }

func completedIn(run uint64) func(*store.Task) bool {
	return func(t *store.Task) bool { return completed(t) && t.JobIteration.Index == run }
}

func working(t *store.Task) bool { return tasklife.Wanted(t) }

func neverRestart(s *swarm.ServiceSpec) {
	s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
}

func TestReplicatedJobLimitsConcurrency(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.jobsHang = true
		cl.createService(replicatedJob(5, 2), nil)
		cl.advance(time.Second)
		cl.expect(2, "working", working)
		cl.endTask(cl.tasks(working)[0], swarm.TaskStateComplete)
		cl.advance(500 * time.Millisecond)
		cl.expect(2, "working", working)
		cl.jobsHang = false
		cl.advance(3 * time.Second)
		cl.expect(5, "complete", completed)
		cl.expect(5, "in total", all)
		var slots []int
		for _, t := range cl.tasks(all) {
			slots = append(slots, t.Slot)
			if t.DesiredState != swarm.TaskStateComplete {
				cl.Errorf("task of slot %d: desired %s", t.Slot, t.DesiredState)
			}
		}
		slices.Sort(slots)
		if !slices.Equal(slots, []int{0, 1, 2, 3, 4}) {
			t.Errorf("slots %v", slots)
		}
		cl.advance(time.Minute)
		cl.expect(5, "in total", all) // a completed job does not run again
	})
}

func TestJobRunsAgain(t *testing.T) {
	for name, mode := range map[string]swarm.ServiceMode{"replicated": replicatedJob(3, 3), "global": globalJob()} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(3)
				cl.createService(mode, nil)
				cl.advance(time.Second)
				cl.expect(3, "complete in run 0", completedIn(0))
				cl.update(forceUpdate)
				cl.advance(time.Second)
				cl.expect(3, "complete in run 1", completedIn(1))
				cl.jobsHang = true
				cl.update(func(*swarm.ServiceSpec) {})
				cl.advance(time.Second)
				cl.expect(3, "working in run 2", working)
				cl.jobsHang = false
				cl.update(forceUpdate) // while the tasks of run 2 are running
				cl.expect(3, "of run 2 to stop", func(t *store.Task) bool {
					return t.JobIteration.Index == 2 && t.DesiredState == swarm.TaskStateShutdown
				})
				cl.advance(2 * time.Second)
				cl.expect(3, "complete in run 3", completedIn(3))
			})
		})
	}
}

func TestJobWithFewerCompletionsRemovesOldSlots(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicatedJob(3, 3), nil)
		cl.advance(time.Second)
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicatedJob(1, 1) })
		cl.advance(time.Second)
		cl.expect(1, "complete in run 1", completedIn(1))
		cl.expect(2, "to be removed", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRemove })
	})
}

// A slot's task of the next run starts only after its task of the previous run has stopped.
func TestJobRunsDoNotOverlapInSlot(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.jobsHang = true
		cl.createService(replicatedJob(1, 1), nil)
		cl.advance(time.Second)
		cl.agentsPaused = true // tasks do not stop
		cl.update(forceUpdate)
		cl.advance(10 * time.Second)
		cl.expect(1, "ready", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateReady })
		cl.agentsPaused = false
		cl.advance(time.Second)
		cl.expect(1, "working", func(t *store.Task) bool {
			return t.DesiredState == swarm.TaskStateComplete && t.JobIteration.Index == 1
		})
	})
}

func TestFailingJob(t *testing.T) {
	two, none, second := uint64(2), swarm.RestartPolicyConditionNone, time.Second
	for _, tc := range []struct {
		name   string
		policy *swarm.RestartPolicy
		tasks  int
	}{
		{"restarts", &swarm.RestartPolicy{Delay: &second}, 10},
		{"on failure", &swarm.RestartPolicy{Delay: &second, Condition: swarm.RestartPolicyConditionOnFailure}, 10},
		{"no restart", &swarm.RestartPolicy{Condition: none}, 1},
		{"two restarts", &swarm.RestartPolicy{Delay: &second, MaxAttempts: &two}, 3},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.failingVersion = 1
				cl.createService(replicatedJob(1, 1), func(s *swarm.ServiceSpec) { s.TaskTemplate.RestartPolicy = tc.policy })
				cl.advance(30 * time.Second)
				got := len(cl.tasks(all))
				if tc.tasks == 10 && got < 10 || tc.tasks < 10 && got != tc.tasks {
					t.Errorf("%d tasks, want %d", got, tc.tasks)
				}
				cl.failingVersion = 0
				cl.update(forceUpdate) // a new run has its own restart count
				cl.advance(5 * time.Second)
				cl.expect(1, "complete in run 1", completedIn(1))
			})
		})
	}
}

func TestJobSurvivesNodeFailure(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.jobsHang = true
		cl.createService(replicatedJob(2, 2), nil)
		cl.advance(time.Second)
		cl.node("n1", down)
		cl.advance(time.Second)
		cl.expect(2, "working on n2", func(t *store.Task) bool { return working(t) && t.NodeID == "n2" })
		cl.jobsHang = false
		cl.advance(time.Second)
		cl.expect(2, "complete", completed)
	})
}

func TestJobWithoutRetryWaitsForItsNode(t *testing.T) {
	for away, want := range map[time.Duration]int{hookPatience / 2: 1, 2 * hookPatience: 0} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(2)
			cl.jobsHang = true
			cl.createService(replicatedJob(1, 1), neverRestart)
			cl.advance(time.Second)
			node := cl.tasks(all)[0].NodeID
			cl.node(node, down)
			cl.advance(away)
			cl.expect(1-want, "with an unknown result", func(t *store.Task) bool { return t.Why().Has(reasons.ResultUnknown) })
			cl.node(node, up)
			cl.jobsHang = false
			cl.advance(5 * time.Second)
			cl.expect(want, "complete", completed)
			cl.expect(1, "in total", all)
		})
	}
}

func TestJobWithoutRetryLeavesANodeBeforeItsStart(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.unprepared = swarm.TaskStatePreparing
		cl.createService(replicatedJob(1, 1), neverRestart)
		cl.advance(time.Second)
		cl.node(cl.tasks(all)[0].NodeID, down)
		cl.unprepared = ""
		cl.advance(5 * time.Second)
		cl.expect(1, "complete", completed)
	})
}

// A node may start a task as soon as its desired state says so, whatever the leader learns of that.
func TestJobWithoutRetryStartsEachSlotOnce(t *testing.T) {
	faults := []func(*store.Node){down, down, up, up, drain, func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityActive }}
	for seed := range uint64(100) {
		runCluster(t, func(cl *testCluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			cl.nodes(3)
			mode := []swarm.ServiceMode{replicatedJob(4, 2), globalJob()}[seed%2]
			cl.createService(mode, neverRestart)
			told := map[string]string{}
			for range 30 {
				cl.jobsHang = random.IntN(4) > 0
				cl.node(fmt.Sprint("n", 1+random.IntN(3)), faults[random.IntN(len(faults))])
				tick := []time.Duration{50 * time.Millisecond, preparePoll, 10 * time.Second}[random.IntN(3)]
				for range 1 + random.IntN(8) {
					cl.advanceInSteps(tick, tick)
					for _, task := range cl.tasks(func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateComplete && tasklife.Placed(t) }) {
						slot := fmt.Sprint(task.Slot)
						if mode.GlobalJob != nil {
							slot = task.NodeID
						}
						told[slot] = cmp.Or(told[slot], task.ID)
						if told[slot] != task.ID {
							t.Errorf("seed %d: slot %s has started a second task", seed, slot)
							return
						}
					}
				}
			}
		})
	}
}

func TestGlobalJobRunsOnNewNodes(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.node("n2", drain)
		cl.createService(globalJob(), nil)
		cl.advance(time.Second)
		cl.expect(1, "complete", completed)
		cl.node("n2", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityActive })
		cl.advance(time.Second)
		cl.expect(2, "complete", completed)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) })
		cl.advance(time.Second)
		cl.expect(1, "to be removed", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRemove })
	})
}
