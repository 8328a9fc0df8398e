package services

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

var dataServices = map[string]func(*swarm.ServiceSpec){
	"long restart delay": func(s *swarm.ServiceSpec) {
		s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Hour), MaxAttempts: new(uint64(1))}
	},
	"no restarts": func(s *swarm.ServiceSpec) {
		s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	},
	"stable address": withLabel(label.StableIP, "true"),
	"start first": func(s *swarm.ServiceSpec) {
		s.Labels, s.UpdateConfig = map[string]string{label.Volume: volumes.Shared}, &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
	},
	"host port": func(s *swarm.ServiceSpec) {
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 1, PublishedPort: 1, PublishMode: swarm.PortConfigPublishModeHost}}}
	},
}

func TestScaleDownKeepsTheDatabaseServer(t *testing.T) {
	for _, state := range []swarm.TaskState{swarm.TaskStateStarting, swarm.TaskStateRunning} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1)
			cl.createService(replicas(2), func(s *swarm.ServiceSpec) {
				s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
			})
			cl.unprepared = swarm.TaskStatePreparing
			cl.advance(time.Second)
			cl.agentsPaused = true
			cl.do(func(tx *store.Tx) {
				for _, task := range tx.Tasks() {
					next := *task
					if next.Slot == 1 {
						next.Status.Err = tasklife.SecondServer
					} else {
						next.Status.State = state
					}
					tx.Update(&next)
				}
			})
			cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(1) })
			cl.advance(time.Second)
			cl.expect(1, "wanted", tasklife.Wanted)
			cl.expect(1, "wanted in slot 2", func(t *store.Task) bool { return t.Slot == 2 && tasklife.Wanted(t) })
		})
	}
}

func TestDrainMovesTheVolume(t *testing.T) {
	for name, change := range dataServices {
		t.Run(name, func(t *testing.T) {
			runDataCluster(t, func(cl *dataCluster) {
				cl.deploy(replicas(1), "data", change)
				cl.unprepared, cl.limit = swarm.TaskStatePreparing, store.OpHolding
				cl.node("n1", drain)
				cl.work(3 * time.Second)
				cl.expectOps(store.OpCopying)
				cl.expectAtLeast(1)

				cl.unprepared = ""
				cl.work(3 * time.Second)
				cl.expect(0, "running", running)
				cl.expectSaying("waiting for volume data: its move to node n2 is in progress")

				cl.failOps()
				cl.limit = ""
				cl.work(time.Second)
				cl.expectRunning("n1")
				cl.expectOps(store.OpFailed)

				cl.work(13 * time.Second)
				cl.expectRunning("n3")
				cl.expectOps(store.OpFailed, store.OpDone)
				cl.expect(0, "with restarts", func(t *store.Task) bool { return t.Restarts > 0 })
			})
		})
	}
}

func TestTaskServesWhileNoNodeFits(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data", constrain("node.id!=n2"))
		cl.node("n3", pauseNode)
		cl.node("n1", drain)
		cl.work(time.Second)
		cl.expectSaying("cannot move because no other node fits")
		cl.expectOps()
		cl.expectAtLeast(1)

		cl.endTask(cl.tasks(running)[0], swarm.TaskStateFailed)
		cl.work(6 * time.Second)
		cl.expectRunning("n1")

		cl.least, cl.limit = 1, store.OpCopying
		cl.node("n3", restoreNode)
		cl.work(3 * time.Second)
		cl.node("n1", restoreNode)
		cl.work(time.Second)
		cl.expectOps(store.OpFailed)
		cl.expect(1, "wanted", tasklife.Wanted)
		cl.expectAtLeast(1)
	})
}

func TestMoveGoesOnWhenItsTargetReturns(t *testing.T) {
	for _, away := range []func(*store.Node){pauseNode, func(n *store.Node) { n.Status.State = swarm.NodeStateDown }} {
		runDataCluster(t, func(cl *dataCluster) {
			cl.deploy(replicas(1), "data")
			cl.limit = store.OpCopying
			cl.request(store.MoveVolumes, "n1", "n2")
			cl.node("n2", away)
			cl.work(time.Second)
			cl.node("n2", restoreNode)
			cl.limit = ""
			cl.work(2 * stayPoll)
			cl.expectOps(store.OpDone)
			cl.expectRunning("n2")
		})
	}
}

func TestEarlierDrainDoesNotDelayARetry(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data")
		cl.limit = store.OpCopying
		for range 2 {
			cl.node("n1", restoreNode)
			cl.work(time.Minute)
			cl.node("n1", drain)
			cl.work(time.Second)
			cl.failOps()
		}
		cl.limit = ""
		cl.work(20 * time.Second)
		cl.expectOps(store.OpFailed, store.OpFailed, store.OpDone)
	})
}

func TestDrainDoesNotApplyAFailedUpdate(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data")
		cl.unprepared = swarm.TaskStateRejected
		cl.update(forceUpdate)
		cl.work(3 * time.Second)
		cl.unprepared = ""
		cl.node("n1", drain)
		cl.work(8 * time.Second)
		cl.expectOps()
		cl.expectSaying("the update of service web is paused")
		cl.expectAtLeast(1)

		cl.update(forceUpdate)
		cl.work(8 * time.Second)
		cl.expectOps(store.OpDone)
	})
}

func TestWhatMovesNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		service func(*swarm.ServiceSpec)
		node    func(*store.Node)
		running int
	}{
		"reboot":                 {forceUpdate, func(n *store.Node) { n.Stopping = true }, 0},
		"opt-out":                {withLabel(label.VolumeMove, "false"), drain, 0},
		"anywhere":               {withLabel(label.Volume, volumes.Anywhere), drain, 1},
		"no access to the files": {forceUpdate, func(n *store.Node) { drain(n); n.Description.Engine.Plugins = nil }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runDataCluster(t, func(cl *dataCluster) {
				cl.deploy(replicas(1), "data", tc.service)
				clear(cl.data)
				cl.node("n1", tc.node)
				cl.work(3 * time.Second)
				cl.expectOps()
				cl.expect(tc.running, "running", running)
			})
		})
	}
}

func TestConstraintMovesMembersInTurn(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(4), "pg17{{.Task.Slot}}", func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1} })
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(3) })
		cl.work(time.Second)
		cl.update(constrain("node.id==n2"))
		cl.work(20 * time.Second)
		cl.expectOps(store.OpDone, store.OpDone, store.OpDone) // also that of the fourth slot
		cl.expect(3, "updated", atVersion(2))
		cl.expectAtLeast(2)
		if status := cl.service().UpdateStatus; status.State != swarm.UpdateStateCompleted {
			t.Errorf("update: %+v", status)
		}
	})
}

func TestNodeLabelMovesAllUsers(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data", constrain("node.labels.old!=true"))
		cl.do(func(tx *store.Tx) {
			s := &store.Service{SpecVersion: 1}
			s.ID, s.Spec.Name, s.Spec.Mode = "reader", "reader", replicas(1)
			s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{
				{Type: mount.TypeVolume, Source: "data", ReadOnly: true}, {Type: mount.TypeVolume, Source: "index"},
			}}
			tx.Create(s)
			tx.Create(&store.Spec{ServiceID: s.ID, Number: 1, Template: s.Spec.TaskTemplate})
			tx.Create(&store.Volume{Name: "index", NodeID: "n1"})
		})
		cl.work(time.Second)
		cl.node("n1", func(n *store.Node) { n.Spec.Labels = map[string]string{"old": "true"} })
		cl.work(3 * time.Second)
		cl.expectOps(store.OpDone)
		cl.expectRunning("n2")
		cl.store.View(func(v *store.View) {
			if !slices.ContainsFunc(volumes.Users(v, "n2", []string{"index"}), running) {
				t.Error("the reader has not followed")
			}
		})
	})
}

func TestRejectedSuccessorStopsNothing(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data", dataServices["no restarts"])
		cl.unprepared = swarm.TaskStateRejected
		cl.request(store.MoveVolumes, "n1", "n2")
		cl.work(2 * time.Second)
		cl.expectOps(store.OpFailed)
		cl.expectAtLeast(1)
		cl.unprepared = ""
		cl.request(store.RestoreVolumes, "n1", "n1")
		cl.work(7 * time.Second)
		cl.expectOps(store.OpFailed, store.OpDone)
		cl.expectRunning("n1")
	})
}

func TestHoldOnAPausedNode(t *testing.T) {
	for name, mode := range map[string]swarm.ServiceMode{"one": replicas(1), "several": replicas(3), "global": {Global: &swarm.GlobalService{}}} {
		t.Run(name, func(t *testing.T) {
			runDataCluster(t, func(cl *dataCluster) {
				cl.deploy(mode, "data", dataServices["no restarts"], dataServices["host port"])
				before := cl.least
				cl.node("n1", pauseNode)
				cl.limit = store.OpHolding
				cl.request(store.RestoreVolumes, "n1", "n1")
				cl.work(2 * time.Second)
				cl.expect(before-1, "running", running)
				cl.limit = ""
				cl.work(time.Second)
				cl.expectRunning("n1")
				cl.expectOps(store.OpDone)
			})
		})
	}
}

func TestMoveWaitsForAJob(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.jobsHang = true
		cl.deploy(swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}, "data")
		cl.request(store.MoveVolumes, "n1", "n3")
		cl.work(time.Second)
		cl.expectOps(store.OpCopying)
		cl.jobsHang, cl.limit = false, store.OpHolding
		cl.work(time.Second)
		cl.update(forceUpdate)
		cl.work(time.Second)
		cl.expectSaying("waiting for volume data")
		cl.limit = ""
		cl.work(time.Second)
		cl.expect(1, "completed on n3", func(t *store.Task) bool { return t.NodeID == "n3" && t.Status.State == swarm.TaskStateComplete })
	})
}

func TestRestoreGivesUpADeadNode(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data")
		cl.node("n1", down)
		cl.work(time.Second)
		cl.expectSaying("it has no backup")
		cl.do(func(tx *store.Tx) {
			tx.Create(&store.Repository{Path: "p", Volume: "data", Service: "web", Newest: store.VolumeBackup{ID: "b", Time: time.Now()}})
		})
		cl.expectSaying("less than 10 minutes old: meshctl volume restore data")
		<-time.After(150 * time.Minute)
		cl.expectSaying("less than 3 hours old")

		cl.request(store.RestoreVolumes, "n1", "n3")
		cl.unprepared = swarm.TaskStatePreparing
		cl.work(time.Second)
		cl.expectOps(store.OpStarting)
		cl.node("n1", restoreNode) // before the successor has started
		cl.work(2 * time.Second)
		cl.expect(0, "running", running)
		cl.unprepared = ""
		cl.work(time.Second)
		cl.expectRunning("n3")
	})
}

func TestDeadTargetPointsToTheOldCopy(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.deploy(replicas(1), "data")
		cl.request(store.MoveVolumes, "n1", "n2")
		cl.work(3 * time.Second)
		cl.node("n2", down)
		cl.work(time.Second)
		cl.expectSaying("import the old copy")
	})
}

func TestConstraintTakenBackDuringAMove(t *testing.T) {
	for _, phase := range []store.VolumePhase{store.OpCopying, store.OpHolding, store.OpStarting} {
		runDataCluster(t, func(cl *dataCluster) {
			cl.deploy(replicas(1), "data", constrain("node.id==n1"))
			cl.limit = phase
			cl.update(constrain("node.id==n2"))
			for i := 0; i < 100 && (len(cl.ops()) == 0 || cl.ops()[0].Phase != phase); i++ {
				cl.work(100 * time.Millisecond)
			}
			cl.expectOps(phase)
			cl.update(constrain("node.id==n1"))
			cl.limit = ""
			cl.work(20 * time.Second)
			cl.expectRunning("n1")
			if phase != store.OpStarting {
				cl.expectOps(store.OpFailed)
			}
		})
	}
}

func TestNewServiceWaitsForARestore(t *testing.T) {
	runDataCluster(t, func(cl *dataCluster) {
		cl.limit = store.OpCopying
		cl.request(store.RestoreVolumes, "", "n3")
		cl.deploy(replicas(1), "data")
		cl.expectSaying("its restore to node n3 is in progress")
		cl.limit = ""
		cl.work(time.Second)
		cl.expectRunning("n3")
	})
}

// Whatever happens in the middle of operations, no task starts away from its data, and one runs in the end.
func TestVolumesUnderRandomActions(t *testing.T) {
	for seed := range uint64(15) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runDataCluster(t, func(cl *dataCluster) {
				r := rand.New(rand.NewPCG(seed, 0))
				node := func() string { return fmt.Sprint("n", 1+r.IntN(3)) }
				cl.deploy(replicas(1), "data", dataServices[[]string{"stable address", "start first", "host port"}[seed%3]])
				actions := []func(){
					func() { cl.node(node(), drain) },
					func() { cl.node(node(), down) },
					func() { cl.node(node(), restoreNode); cl.node(node(), restoreNode) },
					func() { cl.node(cl.data["data"], restoreNode) },
					func() { cl.request(store.MoveVolumes, cl.data["data"], node()) },
					func() { cl.request(store.RestoreVolumes, cl.data["data"], node()) },
					func() { cl.update(constrain("node.id!=" + node())) },
					func() { cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(min(1, r.Uint64N(4))) }) },
					func() {
						for _, task := range cl.tasks(running) {
							cl.endTask(task, swarm.TaskStateFailed)
						}
					},
					cl.failOps,
				}
				for range 40 {
					actions[r.IntN(len(actions))]()
					cl.work(time.Duration(r.IntN(8)) * 100 * time.Millisecond)
				}
				for _, id := range []string{"n1", "n2", "n3"} {
					cl.node(id, restoreNode)
				}
				cl.update(func(s *swarm.ServiceSpec) { constrain()(s); s.Mode = replicas(1) })
				cl.work(8 * time.Second)
				cl.expectRunning(cl.data["data"])
				cl.expect(1, "wanted", tasklife.Wanted)
				if i := slices.IndexFunc(cl.ops(), func(op *store.VolumeOp) bool { return !op.Ended() }); i >= 0 {
					t.Errorf("operation has not ended: %+v", cl.ops()[i])
				}
			})
		})
	}
}
