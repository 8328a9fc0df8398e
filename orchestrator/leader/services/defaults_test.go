package services

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// deployStateless runs a service of a stack that has a port, and no other settings than those of change.
func (cl *testCluster) deployStateless(n uint64, change func(*swarm.ServiceSpec)) {
	cl.nodes(2)
	cl.createService(replicas(n), func(s *swarm.ServiceSpec) {
		s.Labels, s.TaskTemplate.ContainerSpec = map[string]string{"com.docker.stack.namespace": "shop"}, &swarm.ContainerSpec{}
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80}}}
		change(s)
	})
	cl.do(func(tx *store.Tx) {
		s := *tx.Services()[0]
		s.Data.Guarded = true
		tx.Update(&s)
	})
	cl.advance(time.Second)
}

func TestDefaultOrder(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*swarm.ServiceSpec)
		survives bool
	}{
		"nothing set":  {func(*swarm.ServiceSpec) {}, true},
		"only a delay": {func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Delay: time.Second} }, true},
		"stop-first":   {func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStopFirst} }, false},
		"no port":      {func(s *swarm.ServiceSpec) { s.EndpointSpec = nil }, false},
		"a bind mount": {mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv"}), false},
		"read-only":    {mounting(mount.Mount{Type: mount.TypeBind, Source: "/etc/x", ReadOnly: true}), true},
	} {
		runCluster(t, func(cl *testCluster) {
			cl.deployStateless(1, c.change)
			first := cl.tasks(running)[0].ID
			cl.update(forceUpdate)
			cl.advance(3 * time.Second)
			cl.endTask(cl.tasks(func(t *store.Task) bool { return running(t) && t.SpecVersion == 2 })[0], swarm.TaskStateFailed)
			cl.advance(time.Minute)
			survives := len(cl.tasks(func(t *store.Task) bool { return t.ID == first && running(t) })) == 1
			if survives != c.survives || survives && !Paused(cl.service()) {
				t.Errorf("%s: the old task survives: %t, and the update is %+v", name, survives, cl.service().UpdateStatus)
			}
		})
	}
}

func TestVolumeOfTheImageHasOneWriter(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.imageHasVolume = true
		cl.deployStateless(1, func(*swarm.ServiceSpec) {})
		cl.update(forceUpdate)
		for range 100 {
			cl.advance(100 * time.Millisecond)
			if len(cl.tasks(running)) > 1 {
				t.Fatal("two tasks run")
			}
		}
		cl.expect(1, "updated", func(t *store.Task) bool { return running(t) && t.SpecVersion == 2 })
	})
}

func TestRepeatedFailuresLeaveTheGoodVersion(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.deployStateless(1, func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Labels = map[string]string{label.Compose: "web"}
		})
		good := cl.tasks(running)[0].ID
		for version := range uint64(3) {
			cl.update(func(s *swarm.ServiceSpec) {
				forceUpdate(s)
				s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "broken", Labels: s.TaskTemplate.ContainerSpec.Labels}
			})
			cl.advance(time.Second)
			cl.do(func(tx *store.Tx) {
				for _, old := range tx.Tasks() {
					next := *old
					next.Status.ContainerStatus = &swarm.ContainerStatus{}
					tx.Update(&next)
				}
			})
			cl.verdict.Store(&Verdict{Broken: version == 2})
			if version < 2 {
				cl.endTask(cl.tasks(func(t *store.Task) bool { return running(t) && t.SpecVersion > 1 })[0], swarm.TaskStateFailed)
			}
			cl.advance(time.Minute)
			if now := cl.tasks(running); len(now) != 1 || now[0].ID != good {
				t.Fatalf("after attempt %d, the first task does not run alone: %+v", version, cl.service().UpdateStatus)
			}
		}
	})
}

func TestDisplacedTaskDoesNotWaitForever(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.deployStateless(2, func(*swarm.ServiceSpec) {})
		displaced := *cl.tasks(running)[0]
		displaced.Displaced, cl.unprepared = true, swarm.TaskStatePreparing
		cl.do(func(tx *store.Tx) { tx.Update(&displaced) })
		cl.advance(20 * time.Second)
		cl.expect(2, "running", running)
		cl.advance(20 * time.Second)
		cl.expect(1, "running", running)
	})
}

func mounting(m mount.Mount) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{m} }
}

func TestDefaultRollback(t *testing.T) {
	database := func(cl *testCluster) {
		db := &store.Service{}
		db.ID, db.Spec.Name, db.Spec.Labels, db.Spec.TaskTemplate.ContainerSpec = "zdb", "db", cl.service().Spec.Labels, &swarm.ContainerSpec{}
		mounting(mount.Mount{Type: mount.TypeVolume, Source: "data"})(&db.Spec)
		cl.do(func(tx *store.Tx) { tx.Create(db) })
	}
	for name, c := range map[string]struct {
		beside    func(*testCluster)
		change    func(*swarm.ServiceSpec)
		rollsBack bool
	}{
		"nothing set": {func(*testCluster) {}, func(*swarm.ServiceSpec) {}, true},
		"a database":  {database, func(*swarm.ServiceSpec) {}, false},
		"pause": {func(*testCluster) {}, func(s *swarm.ServiceSpec) {
			s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionPause}
		}, false},
		"a port that is given up": {func(*testCluster) {}, func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 81}}}
		}, false},
	} {
		runCluster(t, func(cl *testCluster) {
			cl.deployStateless(3, func(*swarm.ServiceSpec) {})
			c.beside(cl)
			cl.update(func(s *swarm.ServiceSpec) { forceUpdate(s); c.change(s) })
			cl.advance(3 * time.Second)
			cl.failingVersion = 2
			for _, task := range cl.tasks(func(t *store.Task) bool { return running(t) && t.SpecVersion == 2 }) {
				cl.endTask(task, swarm.TaskStateFailed)
			}
			cl.advance(pauseBeforeUndo - time.Second)
			if !Paused(cl.service()) {
				t.Errorf("%s: Docker's client would not see the failure: %+v", name, cl.service().UpdateStatus)
			}
			cl.advance(time.Minute)
			old, status := cl.tasks(func(t *store.Task) bool { return tasklife.Serves(t) && t.SpecVersion == 1 }), cl.service().UpdateStatus
			rolledBack := status.State == swarm.UpdateStateRollbackCompleted && strings.Contains(status.Message, RolledBack+"due to failure")
			if want := map[bool]int{true: 3, false: 1}[c.rollsBack]; rolledBack != c.rollsBack || len(old) != want {
				t.Errorf("%s: %d old tasks serve, want %d; %+v", name, len(old), want, status)
			}
		})
	}
}
