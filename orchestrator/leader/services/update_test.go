package services

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func withUpdateConfig(c swarm.UpdateConfig) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.UpdateConfig = &c }
}

func (cl *testCluster) expectUpdate(want swarm.UpdateState) {
	cl.Helper()
	if s := cl.service().UpdateStatus; s == nil || s.State != want {
		cl.Fatalf("update status %+v, want %s", s, want)
	}
}

func TestStopFirstUpdateRespectsParallelism(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(replicas(6), withUpdateConfig(swarm.UpdateConfig{Parallelism: 2}))
		cl.advance(time.Second)
		cl.update(forceUpdate)
		cl.expectUpdate(swarm.UpdateStateUpdating)
		for range 50 {
			cl.advance(100 * time.Millisecond)
			if n := len(cl.tasks(running)); n < 4 {
				t.Fatalf("only %d tasks run", n)
			}
		}
		cl.expect(6, "at version 2", atVersion(2))
		cl.expectUpdate(swarm.UpdateStateUpdating) // the last tasks are still monitored
		cl.advance(6 * time.Second)
		cl.expectUpdate(swarm.UpdateStateCompleted)
		if cl.service().UpdateStatus.CompletedAt == nil {
			t.Error("CompletedAt is missing")
		}
	})
}

func TestStartFirstUpdateKeepsAllReplicas(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(replicas(3), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}))
		cl.advance(time.Second)
		cl.update(forceUpdate)
		for range 30 {
			cl.advance(100 * time.Millisecond)
			if n := len(cl.tasks(running)); n < 3 || n > 4 {
				t.Fatalf("%d tasks run", n)
			}
		}
		cl.expect(3, "at version 2", atVersion(2))
		cl.expect(3, "running", running)
	})
}

// The old task runs until all nodes know the new one, or until servingTimeout.
func TestUpdateWaitsForEndpointPropagation(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(replicas(2), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}))
		cl.advance(time.Second)
		cl.endpointsStale.Store(true)
		cl.update(forceUpdate)
		cl.advance(1500 * time.Millisecond)
		cl.expect(1, "at version 2", atVersion(2))
		cl.expect(3, "running", running)
		cl.endpointsStale.Store(false)
		cl.advance(500 * time.Millisecond)
		cl.expect(2, "at version 2", atVersion(2))
		cl.expect(2, "running", running)

		cl.endpointsStale.Store(true)
		cl.update(forceUpdate)
		cl.advance(3 * time.Second)
		cl.expect(2, "at version 3", atVersion(3)) // both, two seconds apart
		cl.expect(3, "running", running)
		cl.advance(2 * time.Second)
		cl.expect(2, "running", running)
	})
}

func TestUpdateDelay(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(3), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Delay: 30 * time.Second}))
		cl.advance(time.Second)
		cl.update(forceUpdate)
		cl.advance(10 * time.Second)
		cl.expect(1, "at version 2", atVersion(2))
		cl.advance(30 * time.Second)
		cl.expect(2, "at version 2", atVersion(2))
		cl.advance(30 * time.Second)
		cl.expect(3, "at version 2", atVersion(2))
	})
}

func TestFailedUpdatePauses(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(4), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1}))
		cl.advance(time.Second)
		cl.failingVersion = 2
		cl.update(forceUpdate)
		cl.advance(10 * time.Second)
		cl.expectUpdate(swarm.UpdateStatePaused)
		if m := cl.service().UpdateStatus.Message; !strings.HasPrefix(m, "update paused due to failure or early termination of task ") {
			t.Errorf("message %q", m)
		}
		cl.expect(3, "at version 1", atVersion(1))
		// The next update supersedes it.
		cl.update(forceUpdate)
		cl.advance(20 * time.Second)
		cl.expect(4, "at version 3", atVersion(3))
		cl.expectUpdate(swarm.UpdateStateCompleted)
	})
}

func TestMaxFailureRatio(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(4), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, MaxFailureRatio: 0.3}))
		cl.advance(time.Second)
		cl.failingVersion = 2
		cl.update(forceUpdate)
		for len(cl.tasks(func(t *store.Task) bool { return t.Status.State == swarm.TaskStateFailed })) == 0 {
			cl.advance(100 * time.Millisecond)
		}
		cl.failingVersion = 0
		cl.advance(20 * time.Second)
		cl.expect(4, "at version 2", atVersion(2))
		cl.expectUpdate(swarm.UpdateStateCompleted)
	})
}

func TestFailureActionContinue(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(3), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionContinue}))
		cl.advance(time.Second)
		cl.failingVersion = 2
		cl.update(forceUpdate)
		cl.advance(time.Minute)
		cl.expect(0, "at version 1", atVersion(1))
		cl.expectUpdate(swarm.UpdateStateCompleted)
	})
}

func TestFailedUpdateRollsBack(t *testing.T) {
	for _, order := range []swarm.UpdateOrder{swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst} {
		t.Run(string(order), func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(2)
				cl.createService(replicas(4), withUpdateConfig(swarm.UpdateConfig{
					Parallelism: 1, FailureAction: swarm.UpdateFailureActionRollback, Order: order,
				}))
				cl.advance(time.Second)
				untouched := cl.tasks(running)
				cl.failingVersion = 2
				cl.update(forceUpdate)
				cl.advance(30 * time.Second)
				cl.expectUpdate(swarm.UpdateStateRollbackCompleted)
				cl.expect(4, "at version 1", atVersion(1))
				if m := cl.service().UpdateStatus.Message; !strings.HasPrefix(m, "rollback completed: "+RolledBack+"due to failure") {
					t.Errorf("the reason is lost: %q", m)
				}
				if s := cl.service(); s.SpecVersion != 1 || s.Spec.TaskTemplate.ForceUpdate != 0 || s.PreviousSpec != nil {
					t.Errorf("after the rollback: version %d, spec %+v", s.SpecVersion, s.Spec)
				}
				left := 0
				for _, task := range untouched {
					cl.store.View(func(v *store.View) {
						if running(v.Task(task.ID)) {
							left++
						}
					})
				}
				if left < 3 {
					t.Errorf("the rollback replaced tasks that already had the version: %d left", left)
				}
			})
		})
	}
}

func TestFailedRollbackPauses(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(2), nil)
		cl.advance(time.Second)
		cl.update(forceUpdate)
		cl.advance(20 * time.Second)
		cl.failingVersion = 1
		cl.do(func(tx *store.Tx) { // docker service rollback
			s := *tx.Service("svc")
			s.Spec, s.PreviousSpec, s.SpecVersion = *s.PreviousSpec, nil, 1
			s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackStarted, Message: "manually requested rollback"}
			tx.Update(&s)
		})
		cl.expectUpdate(swarm.UpdateStateRollbackStarted)
		cl.advance(10 * time.Second)
		cl.expectUpdate(swarm.UpdateStateRollbackPaused)
		cl.expect(1, "at version 2", atVersion(2))
	})
}

func TestGlobalUpdate(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(swarm.ServiceMode{Global: &swarm.GlobalService{}}, nil)
		cl.advance(time.Second)
		cl.node("n3", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityPause })
		cl.update(forceUpdate)
		cl.advance(20 * time.Second)
		cl.expect(2, "at version 2", atVersion(2))
		cl.expect(1, "unchanged on the paused node", atVersion(1))
		cl.expectUpdate(swarm.UpdateStateCompleted)
		cl.node("n3", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityActive })
		cl.advance(20 * time.Second)
		cl.expect(3, "at version 2", atVersion(2))
	})
}

// hostPort publishes a port in mode host and sets the update order start-first.
func hostPort(s *swarm.ServiceSpec) {
	s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
	s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeHost}}}
}

func TestExclusiveServiceUpdatesStopFirst(t *testing.T) {
	for name, mode := range map[string]swarm.ServiceMode{"single": replicas(1), "global": {Global: &swarm.GlobalService{}}} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.createService(mode, hostPort)
				cl.advance(time.Second)
				cl.update(forceUpdate)
				for range 30 {
					cl.advance(100 * time.Millisecond)
					if n := len(cl.tasks(running)); n > 1 {
						t.Fatalf("%d tasks run at once", n)
					}
				}
				cl.expect(1, "at version 2", atVersion(2))
				if m := cl.service().UpdateStatus.Message; m != "update in progress (stop-first: it publishes a port in mode host)" {
					t.Errorf("message %q", m)
				}
			})
		})
	}
}

func TestExclusive(t *testing.T) {
	volume := func(source, driver string) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: source,
				Target: "/data", VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: driver}}}}}
		}
	}
	nfs := func(s *swarm.ServiceSpec) {
		volume("data", "local")(s)
		s.TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions.DriverConfig.Options = map[string]string{"type": "nfs4", "device": ":/data"}
	}
	for _, tc := range []struct {
		name   string
		mode   swarm.ServiceMode
		change func(*swarm.ServiceSpec)
		want   bool
	}{
		{"plain", replicas(1), func(*swarm.ServiceSpec) {}, false},
		{"a published host port", replicas(1), hostPort, true},
		{"a host port chosen by the engine", replicas(1), func(s *swarm.ServiceSpec) { hostPort(s); s.EndpointSpec.Ports[0].PublishedPort = 0 }, false},
		{"on the host's network", replicas(1), func(s *swarm.ServiceSpec) {
			hostPort(s)
			s.EndpointSpec.Ports[0].PublishedPort = 0
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		}, true},
		{"several replicas", replicas(2), hostPort, false},
		{"a local volume", replicas(1), volume("data", ""), true},
		{"a volume for each replica", replicas(3), volume("data-{{.Task.Slot}}", ""), true},
		{"one volume for all replicas", replicas(3), volume("data", ""), false},
		{"a volume that is shared on request", replicas(1), func(s *swarm.ServiceSpec) {
			volume("data", "")(s)
			s.Labels = map[string]string{label.Volume: volumes.Shared}
		}, false},
		{"a volume on NFS with start-first", replicas(1), func(s *swarm.ServiceSpec) { nfs(s); startFirst(s) }, false},
		{"a volume on NFS", replicas(1), nfs, true},
		{"an anonymous volume", replicas(1), volume("", ""), false},
		{"a volume of another driver", replicas(1), volume("data", "nfs"), false},
		{"a job", replicatedJob(1, 1), hostPort, false},
	} {
		s := swarm.ServiceSpec{Mode: tc.mode}
		tc.change(&s)
		if got := Exclusive(&s); (got != "") != tc.want {
			t.Errorf("%s: %q", tc.name, got)
		}
	}
}

// A task that fails during the monitoring period fails the update. One that fails later is
// restarted.
func TestMonitor(t *testing.T) {
	for after, want := range map[time.Duration]swarm.UpdateState{
		3 * time.Second: swarm.UpdateStatePaused, 8 * time.Second: swarm.UpdateStateCompleted,
	} {
		t.Run(after.String(), func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.createService(replicas(1), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Monitor: 6 * time.Second}))
				cl.advance(time.Second)
				cl.update(forceUpdate)
				for len(cl.tasks(atVersion(2))) == 0 {
					cl.advance(100 * time.Millisecond)
				}
				cl.advance(after)
				cl.endTask(cl.tasks(atVersion(2))[0], swarm.TaskStateFailed)
				cl.advance(10 * time.Second)
				cl.expectUpdate(want)
				cl.expect(1, "at version 2", atVersion(2))
			})
		})
	}
}

// A new update replaces a running one, and uses its own configuration.
func TestUpdateSupersedesRunningUpdate(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(4), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Delay: 10 * time.Second}))
		cl.advance(time.Second)
		cl.update(forceUpdate)
		cl.advance(12 * time.Second)
		cl.expectUpdate(swarm.UpdateStateUpdating)
		cl.expect(2, "at version 2", atVersion(2))
		cl.update(func(s *swarm.ServiceSpec) { forceUpdate(s); s.UpdateConfig = nil })
		cl.advance(10 * time.Second)
		cl.expect(4, "at version 3", atVersion(3))
		cl.advance(10 * time.Second)
		cl.expectUpdate(swarm.UpdateStateCompleted)
	})
}

func TestUpdateBeginsOnTheNodeWithTheImage(t *testing.T) {
	for _, holder := range []string{"n1", "n2", "n3"} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(3)
			cl.createService(swarm.ServiceMode{Global: &swarm.GlobalService{}}, withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Delay: time.Hour}))
			cl.advance(time.Second)
			digest := "sha256:" + strings.Repeat("a", 64)
			cl.do(func(tx *store.Tx) {
				tx.Create(&store.Image{Repository: "app", Digest: digest, Holders: []string{holder}})
			})
			cl.update(func(s *swarm.ServiceSpec) {
				forceUpdate(s)
				s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "app:latest@" + digest}
			})
			cl.advance(5 * time.Second)
			cl.expect(1, "at version 2 on "+holder, func(t *store.Task) bool { return atVersion(2)(t) && t.NodeID == holder })
		})
	}
}

func TestPausedUpdateSpreadsNoFurther(t *testing.T) {
	for order, old := range map[swarm.UpdateOrder]int{"stop-first": 3, "start-first": 4} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(3)
			cl.createService(replicas(4), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Order: order}))
			cl.advance(time.Second)
			cl.failingVersion = 2
			cl.update(forceUpdate)
			cl.advance(10 * time.Second)
			for _, task := range cl.tasks(atVersion(1)) {
				cl.endTask(task, swarm.TaskStateFailed)
			}
			for _, change := range []func(*store.Node){
				func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain },
				func(n *store.Node) { n.Status.State = swarm.NodeStateDown },
			} {
				cl.advance(20 * time.Second)
				node := cl.tasks(atVersion(1))[0].NodeID
				cl.node(node, change)
				cl.advance(20 * time.Second)
				cl.expect(old, "old, and elsewhere", func(t *store.Task) bool { return atVersion(1)(t) && t.NodeID != node })
			}
			cl.expectUpdate(swarm.UpdateStatePaused)
		})
	}
}
