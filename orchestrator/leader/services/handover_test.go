package services

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// startScheduler runs a real scheduler until stop is called.
func (cl *testCluster) startScheduler() (stop func()) {
	ctx, cancel := context.WithCancel(cl.Context())
	done := make(chan error)
	loop := scheduler.New(scheduler.Config{Store: cl.store, Proposer: cl.prop, Log: slog.New(slog.DiscardHandler)})
	go func() { done <- loop.Run(ctx) }()
	cl.realScheduler = true
	return func() {
		cancel()
		if err := <-done; err != nil {
			cl.Error(err)
		}
	}
}

// A start-first update also completes if no node has room for two tasks, and never stops
// more old tasks than necessary.
func TestStartFirstWithoutRoom(t *testing.T) {
	reserve := func(r swarm.Resources) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &r}
		}
	}
	for _, tc := range []struct {
		name     string
		nodes    int
		mode     swarm.ServiceMode
		change   func(*swarm.ServiceSpec)
		least    int // least number of running tasks
		stopping bool
	}{
		{"one replica per node", 3, replicas(3), onePerNode, 2, true},
		{"one spare node", 4, replicas(3), onePerNode, 3, false},
		{"a host port", 3, replicas(3), hostPort, 2, true},
		{"a host port and one spare node", 4, replicas(3), hostPort, 3, false},
		{"memory", 2, replicas(2), reserve(swarm.Resources{MemoryBytes: 600}), 1, true},
		{"CPUs", 2, replicas(4), reserve(swarm.Resources{NanoCPUs: 2e9}), 3, true},
		{"CPUs on each node", 2, swarm.ServiceMode{Global: &swarm.GlobalService{}}, reserve(swarm.Resources{NanoCPUs: 3e9}), 1, true},
		{"enough resources", 2, replicas(2), reserve(swarm.Resources{MemoryBytes: 300, NanoCPUs: 1e9}), 2, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(tc.nodes)
				for i := range tc.nodes {
					cl.node("n"+string(rune('1'+i)), func(n *store.Node) {
						n.Description.Resources = swarm.Resources{MemoryBytes: 1000, NanoCPUs: 4e9}
					})
				}
				cl.createService(tc.mode, func(s *swarm.ServiceSpec) {
					tc.change(s)
					s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}
				})
				cl.advance(time.Second)
				total := len(cl.tasks(running))
				cl.update(forceUpdate)
				for range 300 {
					cl.advance(100 * time.Millisecond)
					if n := len(cl.tasks(running)); n < tc.least {
						t.Fatalf("only %d tasks run", n)
					}
				}
				cl.expect(total, "at version 2", atVersion(2))
				cl.expectUpdate(swarm.UpdateStateCompleted)
				if m := cl.service().UpdateStatus.Message; strings.HasSuffix(m, noRoom) != tc.stopping {
					t.Errorf("message %q", m)
				}
			})
		})
	}
}

// An old task keeps running if stopping it would not make room for the new one.
func TestStartFirstUnschedulable(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(2)
		cl.createService(replicas(2), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}))
		cl.advance(time.Second)
		cl.update(func(s *swarm.ServiceSpec) {
			forceUpdate(s)
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e9}}
		})
		cl.advance(time.Minute)
		cl.expect(2, "at version 1", atVersion(1))
		cl.expectUpdate(swarm.UpdateStateUpdating)
	})
}

func onePerNode(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1} }

// keepsRunning lets time pass, and checks the number of running tasks meanwhile.
func (cl *testCluster) keepsRunning(least, most int, d time.Duration) {
	cl.Helper()
	for range d / (100 * time.Millisecond) {
		cl.advance(100 * time.Millisecond)
		if n := len(cl.tasks(running)); n < least || n > most {
			cl.Fatalf("%d tasks run, want %d to %d", n, least, most)
		}
	}
}

func TestOldTaskStopsLast(t *testing.T) {
	global := swarm.ServiceMode{Global: &swarm.GlobalService{}}
	for name, tc := range map[string]struct {
		mode   swarm.ServiceMode
		change func(*swarm.ServiceSpec)
		failed swarm.UpdateState
	}{
		"default":                  {replicas(2), nil, swarm.UpdateStatePaused},
		"one per node":             {replicas(2), onePerNode, swarm.UpdateStatePaused},
		"stable addresses":         {replicas(2), stableIP, swarm.UpdateStatePaused},
		"no restarts":              {replicas(2), neverRestart, swarm.UpdateStatePaused},
		"global with port":         {global, func(s *swarm.ServiceSpec) { hostPort(s); s.UpdateConfig = nil }, swarm.UpdateStatePaused},
		"start-first without room": {replicas(2), func(s *swarm.ServiceSpec) { onePerNode(s); startFirst(s) }, swarm.UpdateStatePaused},
		"rollback":                 {replicas(2), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, FailureAction: "rollback"}), swarm.UpdateStateRollbackCompleted},
		"continue":                 {replicas(2), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, FailureAction: "continue"}), swarm.UpdateStatePaused},
		"continue without restarts": {replicas(2), func(s *swarm.ServiceSpec) {
			neverRestart(s)
			s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, FailureAction: "continue"}
		}, swarm.UpdateStatePaused},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(2)
				cl.createService(tc.mode, tc.change)
				cl.advance(time.Second)
				cl.unprepared = swarm.TaskStatePreparing
				cl.update(forceUpdate)
				cl.keepsRunning(2, 2, 90*time.Second)
				cl.expect(1, "pulling", func(t *store.Task) bool { return t.Status.State == swarm.TaskStatePreparing })
				cl.unprepared = swarm.TaskStateRejected
				cl.keepsRunning(2, 2, 20*time.Second)
				cl.expectUpdate(tc.failed)

				cl.unprepared = ""
				cl.update(func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate = 1 }) // the same request again
				cl.keepsRunning(1, 2, 30*time.Second)
				cl.expectUpdate(swarm.UpdateStateCompleted)
				cl.expect(0, "at version 1", atVersion(1))
				cl.expect(2, "wanted", tasklife.Wanted)
				cl.expect(1, "on n1", onNode("n1"))
			})
		})
	}
}

// The time for the old task to stop begins after the pull.
func TestSlowPullLeavesTimeToStop(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), nil)
		cl.advance(time.Second)
		cl.unprepared = swarm.TaskStatePreparing
		cl.update(forceUpdate)
		cl.advance(2 * stopTimeout)
		cl.unprepared = ""
		cl.agents()
		cl.agentsPaused = true
		cl.advance(stopTimeout / 2)
		cl.expect(0, "desired to run", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRunning })
	})
}

func TestPausedUpdateWithdrawsSuccessors(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(2), withUpdateConfig(swarm.UpdateConfig{}))
		cl.advance(time.Second)
		cl.unprepared = swarm.TaskStatePreparing
		cl.update(forceUpdate)
		cl.advance(time.Second)
		cl.endTask(cl.tasks(starting)[0], swarm.TaskStateRejected)
		cl.unprepared = ""
		cl.keepsRunning(2, 2, 10*time.Second)
		cl.expect(2, "wanted", tasklife.Wanted)
	})
}

func TestUpdatesKeepTheSpread(t *testing.T) {
	for _, config := range []swarm.UpdateConfig{
		{Parallelism: 1}, {}, {Parallelism: 1, Order: "start-first"}, {Parallelism: 2, Order: "start-first"}, {Order: "start-first"},
	} {
		for each := 1; each <= 2; each++ {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(3)
				cl.createService(replicas(uint64(3*each)), withUpdateConfig(config))
				cl.advance(time.Second)
				for version := range uint64(3) {
					cl.update(forceUpdate)
					cl.advance(5 * time.Second)
					cl.expect(3*each, "updated", atVersion(version+2))
					for _, id := range []string{"n1", "n2", "n3"} {
						cl.expect(each, "on "+id, onNode(id))
					}
				}
			})
		}
	}
}

func TestSuccessorWaitsForATaskThatStopsMeanwhile(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(1), neverRestart)
		cl.advance(time.Second)
		old := cl.tasks(running)[0]
		cl.unprepared = swarm.TaskStatePreparing
		cl.update(forceUpdate)
		cl.advance(time.Second)
		cl.node(old.NodeID, drain)
		cl.expect(0, "desired to run", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRunning })
		cl.unprepared = ""
		cl.advance(time.Second)
		cl.expect(1, "at version 2", atVersion(2))
	})
}

// A CI job repeats a deploy whose tasks crash, during the pull and after the failure.
func TestRepeatedDeployKeepsTheOtherReplica(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(2), nil)
		cl.advance(time.Second)
		cl.unprepared, cl.failingVersion = swarm.TaskStatePreparing, 2
		cl.update(forceUpdate)
		cl.advance(time.Second)
		cl.unprepared = ""
		for range 2 {
			cl.update(func(*swarm.ServiceSpec) {})
			cl.keepsRunning(1, 2, 12*time.Second)
			cl.expectUpdate(swarm.UpdateStatePaused)
		}
	})
}

func TestClosedNodeIsUpdatedLast(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(3)
		cl.createService(replicas(3), onePerNode)
		cl.advance(time.Second)
		cl.node("n1", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityPause })
		cl.update(forceUpdate)
		cl.keepsRunning(2, 3, 10*time.Second)
		cl.expect(2, "at version 2", atVersion(2))
		cl.expectUpdate(swarm.UpdateStateUpdating)
	})
}
