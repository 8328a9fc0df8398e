package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

var startFirst = withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst})

func onNode(id string) func(*store.Task) bool {
	return func(t *store.Task) bool { return t.NodeID == id && running(t) }
}

func TestDrainKeepsAllReplicasWithStartFirst(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(replicas(6), startFirst)
		cl.advance(time.Second)
		cl.node("n1", drain)
		for range 20 {
			cl.advance(100 * time.Millisecond)
			if n := len(cl.tasks(running)); n < 6 {
				t.Fatalf("%d tasks run", n)
			}
		}
		cl.expect(6, "running", running)
		cl.expect(0, "on n1", onNode("n1"))
	})
}

func TestDrainWaitsForReplacementWithStartFirst(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(2), startFirst)
		cl.advance(time.Second)
		cl.node("n1", drain)
		cl.advance(5 * time.Second)
		cl.expect(2, "on n1", onNode("n1"))
		cl.expect(2, "waiting", func(t *store.Task) bool { return t.NodeID == "" && tasklife.Wanted(t) })
		cl.node("n1", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityActive })
		cl.advance(5 * time.Second)
		cl.expect(2, "running", running)
		cl.expect(2, "wanted", tasklife.Wanted)
	})
}

// The node of a drained task can go down before the replacement runs. The task must be
// replaced all the same.
func TestDrainedNodeGoesDown(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(2), startFirst)
		cl.advance(time.Second)
		cl.agentsPaused = true
		cl.node("n1", drain)
		cl.node("n1", down)
		cl.agentsPaused = false
		cl.advance(time.Second)
		cl.expect(2, "on n2", onNode("n2"))
		cl.expect(2, "wanted", tasklife.Wanted)
	})
}

func TestDrainStopsSingleReplicaFirst(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(1), nil)
		cl.advance(time.Second)
		cl.expect(1, "running", running)
		old := cl.tasks(running)[0]
		cl.node(old.NodeID, drain)
		cl.expect(1, "running until its successor is prepared", running)
		cl.agents()
		cl.agentsPaused = true // the old task does not stop yet
		cl.advance(10 * time.Second)
		cl.expect(0, "desired to run", func(t *store.Task) bool { return t.DesiredState == swarm.TaskStateRunning })
		cl.agentsPaused = false
		cl.advance(time.Second)
		cl.expect(1, "running", running)
		cl.expect(0, "on the drained node", onNode(old.NodeID))
	})
}

func TestDrainStopsGlobalTasks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(swarm.ServiceMode{Global: &swarm.GlobalService{}}, startFirst)
		cl.advance(time.Second)
		cl.node("n1", drain)
		cl.advance(time.Second)
		cl.expect(0, "on n1", onNode("n1"))
		cl.expect(1, "on n2", onNode("n2"))
	})
}

// moveTo marks a task to be moved, as the scheduler does when it finds an emptier node.
func (cl *testCluster) moveTo(t *store.Task, node string) {
	cl.do(func(tx *store.Tx) {
		n := *tx.Task(t.ID)
		n.MovesTo = node
		tx.Update(&n)
	})
}

func TestTaskMovesInUpdateOrder(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*swarm.ServiceSpec)
		least  int // least number of running tasks
	}{{"start-first", startFirst, 2}, {"stop-first", nil, 1}} {
		t.Run(tc.name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(2)
				cl.createService(replicas(2), tc.change)
				cl.advance(time.Second)
				old := cl.tasks(func(t *store.Task) bool { return t.NodeID == "n1" })[0]
				cl.next = 0 // the next task goes to n2
				cl.moveTo(old, "n2")
				for range 20 {
					cl.advance(100 * time.Millisecond)
					if n := len(cl.tasks(running)); n < tc.least {
						t.Fatalf("%d tasks run", n)
					}
				}
				cl.expect(2, "running", running)
				cl.expect(3, "in total", all)
				cl.expect(0, "moved but still running", func(t *store.Task) bool { return t.ID == old.ID && running(t) })
			})
		})
	}
}

// A task whose restart policy allows no successor stays where it is.
func TestTaskWithoutRestartsDoesNotMove(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(2), neverRestart)
		cl.advance(time.Second)
		cl.moveTo(cl.tasks(running)[0], "n2")
		cl.advance(5 * time.Second)
		cl.expect(2, "running", running)
		cl.expect(2, "in total", all)
	})
}

func TestDrainMovesOneReplicaAtATime(t *testing.T) {
	for name, tc := range map[string]struct {
		change      func(*swarm.ServiceSpec)
		least, most int
	}{"interchangeable": {nil, 3, 4}, "stable addresses": {stableIP, 2, 3}} {
		for how, leave := range map[string]func(*store.Node){"drain": drain, "reboot": func(n *store.Node) { n.Stopping = true }} {
			t.Run(name+" "+how, func(t *testing.T) {
				runCluster(t, func(cl *testCluster) {
					defer cl.startScheduler()()
					cl.nodes(2)
					cl.node("n2", drain)
					cl.createService(replicas(3), tc.change)
					cl.advance(time.Second)
					cl.node("n2", activate)
					cl.node("n1", leave)
					cl.keepsRunning(tc.least, tc.most, 5*time.Second)
					cl.expect(3, "on n2", onNode("n2"))
					cl.expect(3, "wanted", tasklife.Wanted)
				})
			})
		}
	}
}

func activate(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityActive }

func TestDrainWithFailingSuccessors(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(2)
		cl.createService(replicas(2), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{MaxAttempts: new(uint64(2))}
		})
		cl.advance(time.Second)
		cl.unprepared = swarm.TaskStateRejected
		cl.node("n1", drain)
		cl.keepsRunning(2, 2, 20*time.Second)
		if n := len(cl.tasks(tasklife.Failed)); n < 3 || n > 6 {
			t.Errorf("%d attempts in 20 s, want one for each restart delay", n)
		}
		cl.node("n1", activate)
		cl.keepsRunning(2, 2, 10*time.Second)
		cl.expect(2, "wanted", tasklife.Wanted)

		cl.unprepared, cl.failingVersion = "", 1 // as if the old task held a lock
		cl.node("n1", drain)
		cl.advance(10 * time.Second)
		cl.expect(0, "on n1", onNode("n1"))
	})
}
