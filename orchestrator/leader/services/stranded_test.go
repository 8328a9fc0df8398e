package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func up(n *store.Node) { n.Status.State = swarm.NodeStateReady }

func is(task *store.Task) func(*store.Task) bool {
	return func(t *store.Task) bool { return t.ID == task.ID && running(t) }
}

func stableIP(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.StableIP: "true"} }

func TestReturningNodeKeepsItsTasks(t *testing.T) {
	for name, tc := range map[string]struct {
		mode   swarm.ServiceMode
		change func(*swarm.ServiceSpec)
	}{
		"replicated":       {replicas(1), nil},
		"global":           {swarm.ServiceMode{Global: &swarm.GlobalService{}}, nil},
		"stable addresses": {replicas(1), stableIP},
		"never restarted": {replicas(1), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(1)
				cl.createService(tc.mode, tc.change)
				cl.advance(time.Second)
				old := cl.tasks(running)[0]
				for _, between := range []time.Duration{returnTime / 2, time.Minute} {
					cl.node("n1", down)
					cl.advance(time.Minute)
					cl.expect(0, "running", running)
					cl.node("n1", up)
					cl.advance(between)
				}
				cl.expect(1, "that ran before", is(old))
				cl.expect(1, "wanted", tasklife.Wanted)
			})
		})
	}
}

func TestSuccessorEndsStrandedTask(t *testing.T) {
	for name, change := range map[string]func(*swarm.ServiceSpec){"plain": nil, "stable addresses": stableIP} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(2)
				cl.createService(replicas(1), change)
				cl.advance(time.Second)
				old := cl.tasks(running)[0]
				cl.node(old.NodeID, down)
				cl.advance(time.Second)
				cl.expect(0, "stranded", stranded)
				cl.node(old.NodeID, up)
				cl.advance(time.Minute)
				cl.expect(1, "on the other node", func(t *store.Task) bool { return running(t) && t.NodeID != old.NodeID && !t.Standby })
				cl.expect(1, "not ended", func(t *store.Task) bool { return !tasklife.Ended(t) })
			})
		})
	}
}

func TestPrimaryWithoutDaemon(t *testing.T) {
	const check = "http://:8008/primary"
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		claim := func(id string) {
			next := *cl.tasks(func(t *store.Task) bool { return t.ID == id })[0]
			next.Claim = protocol.PrimaryCheck{Passes: true, Check: primary.Sum(check)}
			cl.do(func(tx *store.Tx) { tx.Update(&next) })
			cl.advance(time.Minute)
		}
		cl.nodes(2)
		cl.createService(replicas(1), func(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.Primary: check} })
		cl.advance(time.Second)
		old := cl.tasks(running)[0]
		claim(old.ID)
		cl.node(old.NodeID, func(n *store.Node) { n.Status.State, n.Responds = swarm.NodeStateDown, true })
		cl.advance(time.Minute)
		cl.expect(1, "successor", running)
		cl.expect(1, "that keeps its traffic", func(t *store.Task) bool { return t.ID == cl.service().Primary.Task && tasklife.KeepsTraffic(t) })
		claim(cl.tasks(running)[0].ID)
		cl.expect(0, "stranded", stranded)
		cl.expect(1, "new primary", func(t *store.Task) bool { return t.ID == cl.service().Primary.Task && t.ID != old.ID })
	})
}

// A successor that is still pulling its image has not started.
func TestSlowSuccessorIsWithdrawn(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(1), nil)
		cl.advance(time.Second)
		old := cl.tasks(running)[0]
		cl.agentsPaused = true
		cl.node(old.NodeID, down)
		next := *cl.tasks(tasklife.Wanted)[0]
		next.NodeID, next.Status.State = map[string]string{"n1": "n2", "n2": "n1"}[old.NodeID], swarm.TaskStatePreparing
		cl.do(func(tx *store.Tx) { tx.Update(&next) })
		cl.node(old.NodeID, up)
		cl.advance(2 * returnTime)
		cl.expect(1, "that ran before", is(old))
		cl.expect(1, "withdrawn", desired(swarm.TaskStateRemove))
	})
}

func TestStrandedTaskIsGivenUp(t *testing.T) {
	for name, change := range map[string]func(cl *testCluster, old *store.Task){
		"the node is drained":  func(cl *testCluster, _ *store.Task) { cl.node("n1", drain) },
		"the node is removed":  func(cl *testCluster, _ *store.Task) { cl.do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) }) },
		"the node lost power":  func(cl *testCluster, old *store.Task) { cl.node("n1", up); cl.endTask(old, swarm.TaskStateShutdown) },
		"the service is empty": func(cl *testCluster, _ *store.Task) { cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(0) }) },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.createService(replicas(1), stableIP)
				cl.advance(time.Second)
				old := cl.tasks(running)[0]
				cl.node("n1", down)
				cl.expect(1, "stranded", stranded)
				change(cl, old)
				cl.advance(time.Second)
				cl.expect(0, "stranded or on standby", func(t *store.Task) bool { return stranded(t) || t.Standby && tasklife.Wanted(t) })
				cl.expect(Tasks(cl.service().Spec.Mode, 0), "wanted", tasklife.Wanted)
			})
		})
	}
}

// An update that began while the node was down replaces the task after its return, in the update's order.
func TestUpdateWhileStranded(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(1)
		cl.createService(replicas(1), nil)
		cl.advance(time.Second)
		cl.node("n1", down)
		cl.update(forceUpdate)
		cl.advance(time.Minute)
		cl.node("n1", up)
		for range 100 {
			cl.advance(100 * time.Millisecond)
			if n := len(cl.tasks(func(t *store.Task) bool { return t.Status.State == swarm.TaskStateRunning })); n > 1 {
				t.Fatalf("%d tasks run", n)
			}
		}
		cl.expect(1, "at version 2", atVersion(2))
		cl.expectUpdate(swarm.UpdateStateCompleted)
	})
}

func TestJobCompletesWhileStranded(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.jobsHang = true
		cl.createService(replicatedJob(1, 1), nil)
		cl.advance(time.Second)
		old := cl.tasks(all)[0]
		cl.node("n1", down)
		cl.endTask(old, swarm.TaskStateComplete)
		cl.node("n1", up)
		cl.advance(time.Second)
		cl.expect(0, "wanted", tasklife.Wanted)
	})
}

// A task that failed in an earlier update is no successor.
func TestBlipAfterRollback(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), withUpdateConfig(swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst, FailureAction: swarm.UpdateFailureActionRollback}))
		cl.advance(time.Second)
		old := cl.tasks(running)[0]
		cl.failingVersion = 2
		cl.update(forceUpdate)
		cl.advance(time.Minute)
		cl.expectUpdate(swarm.UpdateStateRollbackCompleted)
		cl.node("n1", down)
		cl.node("n1", up)
		cl.advance(2 * returnTime)
		cl.expect(1, "that ran before", is(old))
	})
}

// The number of a slot may be part of the names of its volumes.
func TestPowerCutKeepsTheSlot(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), nil)
		cl.advance(time.Second)
		old := *cl.tasks(running)[0]
		old.Slot = 3
		cl.do(func(tx *store.Tx) { tx.Update(&old) })
		cl.node("n1", down)
		cl.node("n1", up)
		cl.endTask(&old, swarm.TaskStateShutdown)
		cl.advance(time.Second)
		cl.expect(1, "in slot 3", func(t *store.Task) bool { return running(t) && t.Slot == 3 })
	})
}

// besideContainer puts the task of the service on a network with a container of its node, which cannot move, and stops meshd there.
func (cl *testCluster) besideContainer() (old *store.Task) {
	cl.nodes(2)
	cl.createService(replicas(1), func(s *swarm.ServiceSpec) { s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "net"}} })
	cl.advance(time.Second)
	old = new(*cl.tasks(running)[0])
	old.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: "net"}}}
	container := &store.Task{Task: old.Task}
	container.ID, container.ServiceID, container.Spec.NetworkAttachmentSpec = "db", "", &swarm.NetworkAttachmentSpec{}
	cl.do(func(tx *store.Tx) {
		tx.Create(&store.Network{Network: swarm.Network{ID: "net"}})
		tx.Create(container)
		tx.Update(old)
	})
	cl.node(old.NodeID, func(n *store.Node) { n.Status.State, n.Responds = swarm.NodeStateDown, true })
	cl.advance(time.Hour)
	cl.expect(1, "in all", func(*store.Task) bool { return true })
	cl.expect(1, "that keeps its traffic", tasklife.KeepsTraffic)
	return old
}

func TestTaskStaysForItsNeighbour(t *testing.T) {
	for name, change := range map[string]func(cl *testCluster, node string){
		"the machine is off":    func(cl *testCluster, node string) { cl.node(node, func(n *store.Node) { n.Responds = false }) },
		"the node is drained":   func(cl *testCluster, node string) { cl.node(node, drain) },
		"the neighbour is gone": func(cl *testCluster, _ string) { cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("db")) }) },
		"a user deploys":        func(cl *testCluster, _ string) { cl.update(forceUpdate) },
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				old := cl.besideContainer()
				change(cl, old.NodeID)
				cl.advance(2 * keptPoll)
				cl.expect(1, "on the other node", func(t *store.Task) bool { return running(t) && t.NodeID != old.NodeID })
				cl.expect(0, "stranded", stranded)
			})
		})
	}
}

// The first node to return would stop its replaced tasks, while the other still calls them.
func TestTasksStayWhileSeveralNodesLackMeshd(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(3)
		cl.createService(replicas(3), nil)
		cl.advance(time.Second)
		cl.do(func(tx *store.Tx) {
			for _, id := range []string{"n1", "n2"} {
				n := *tx.Node(id)
				n.Status.State, n.Responds = swarm.NodeStateDown, true
				tx.Update(&n)
			}
		})
		cl.advance(time.Hour)
		cl.expect(3, "in all", all)

		cl.node("n1", up)
		cl.advance(2 * keptPoll)
		cl.expect(3, "on the nodes that have meshd", func(t *store.Task) bool { return running(t) && t.NodeID != "n2" })
	})
}
