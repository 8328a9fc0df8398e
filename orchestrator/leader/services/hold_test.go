package services

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// stackSpec returns a service of the stack "shop" with one replica. labels are pairs of keys and values.
func stackSpec(name, image string, labels ...string) swarm.ServiceSpec {
	s := swarm.ServiceSpec{Mode: replicas(1), TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}}}
	s.Name, s.Labels = "shop_"+name, map[string]string{store.StackLabel: "shop"}
	for i := 0; i < len(labels); i += 2 {
		s.Labels[labels[i]] = labels[i+1]
	}
	return s
}

func hooked(image string) swarm.ServiceSpec {
	return stackSpec("svc", image, label.PreStart, "migrate")
}

// submit stores a change as the API does, and lets a second pass. The ID of a service is its name in the stack.
func (cl *testCluster) submit(ch deploy.Change) (err error) {
	id, admit := strings.TrimPrefix(ch.Spec.Name, "shop_"), func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
	cl.do(func(tx *store.Tx) {
		if old := tx.Service(id); old != nil {
			err = ch.Update(tx, old, admit, time.Now())
		} else {
			err = ch.Create(tx, id, admit, time.Now())
		}
	})
	cl.advance(time.Second)
	return err
}

func (cl *testCluster) send(specs ...swarm.ServiceSpec) {
	cl.Helper()
	for _, s := range specs {
		if err := cl.submit(deploy.Change{Spec: s}); err != nil {
			cl.Fatal(err)
		}
	}
}

// sendStack sends the specs in one deploy.
func (cl *testCluster) sendStack(incomplete bool, specs ...swarm.ServiceSpec) {
	cl.Helper()
	id := store.NewID()
	cl.do(func(tx *store.Tx) { tx.Create(&store.Deploy{ID: id, Stack: "shop", Number: tx.Index(), Open: true}) })
	cl.send(specs...)
	cl.do(func(tx *store.Tx) {
		d := *tx.Deploy(id)
		d.Open, d.Incomplete = false, incomplete
		tx.Update(&d)
	})
	cl.advance(time.Second)
}

// shows checks the images of the running replicas of svc, the number of its hooks so far, and a part of its update status.
func (cl *testCluster) shows(images string, hooks int, message string) {
	cl.Helper()
	var got []string
	for _, t := range cl.tasks(running) {
		cl.store.View(func(v *store.View) { got = append(got, v.JoinTask(t).Spec.ContainerSpec.Image) })
	}
	status := cmp.Or(cl.service().UpdateStatus, &swarm.UpdateStatus{})
	if strings.Join(got, " ") != images || !strings.Contains(status.Message, message) {
		cl.Fatalf("runs %q with the status %q, want %q and %q", got, status.Message, images, message)
	}
	cl.expect(hooks, "are hooks", (*store.Task).Hook)
}

func activeHook(t *store.Task) bool { return t.Hook() && tasklife.Wanted(t) }

func (cl *testCluster) hook() *store.Task {
	cl.Helper()
	cl.expect(1, "are active hooks", activeHook)
	return cl.tasks(activeHook)[0]
}

// finish ends a task and lets the cluster come to rest.
func (cl *testCluster) finish(t *store.Task, state swarm.TaskState) {
	cl.endTask(t, state)
	cl.advance(7 * time.Second)
}

// whileHookRuns calls fn when v1 serves and the hook of v2 runs.
func whileHookRuns(t *testing.T, fn func(*testCluster)) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.jobsHang = true
		cl.send(stackSpec("svc", "v1"), hooked("v2"))
		cl.shows("v1", 1, "waiting for pre-start step 1 of 1")
		fn(cl)
	})
}

func TestHooks(t *testing.T) {
	for name, fn := range map[string]func(*testCluster){
		"run once for a version": func(cl *testCluster) {
			cl.send(hooked("v2"))
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			cl.send(hooked("v2"))
			cl.finish(cl.tasks(running)[0], swarm.TaskStateFailed)
			cl.shows("v2", 1, "")
		},
		"the old version is replaced and scaled after a failure": func(cl *testCluster) {
			cl.finish(cl.hook(), swarm.TaskStateFailed)
			cl.finish(cl.tasks(running)[0], swarm.TaskStateFailed)
			s := hooked("v2")
			s.Mode = replicas(2)
			cl.send(s)
			cl.shows("v1 v1", 1, "update paused because pre-start step 1 of 1 failed")
		},
		"a repeated deploy continues at the failed step": func(cl *testCluster) {
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			s := stackSpec("svc", "v2", label.PreStart, `[{"command": ["a"]}, {"command": ["b"]}]`)
			cl.send(s)
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			cl.finish(cl.hook(), swarm.TaskStateFailed)
			cl.send(s)
			cl.shows("v2", 4, "waiting for pre-start step 2 of 2")
		},
		"the next version lets a hook finish, and rolls back past it": func(cl *testCluster) {
			s := hooked("v3")
			s.UpdateConfig = &swarm.UpdateConfig{FailureAction: swarm.UpdateFailureActionRollback}
			cl.send(s)
			cl.shows("v1", 1, "an earlier pre-start step")
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			cl.finish(cl.hook(), swarm.TaskStateFailed)
			cl.shows("v1", 2, "rollback completed: update rolled back because pre-start")
			cl.expect(3, "exist", all)
		},
		"a forced update stops a hook": func(cl *testCluster) {
			s := hooked("v2")
			forceUpdate(&s)
			cl.send(s)
			cl.shows("v1", 2, cl.hook().ID)
		},
		"no rollback reaches a version that was held": func(cl *testCluster) {
			back := deploy.Change{Spec: hooked("v2"), Rollback: true}
			if first, second := cl.submit(back), cl.submit(back); first != nil || second == nil {
				cl.Fatalf("the rollbacks returned %v and %v, want an error only from the second", first, second)
			}
			cl.shows("v1", 1, "rollback completed")
			cl.expect(0, "are active hooks", activeHook)
		},
		"the node returns in time": func(cl *testCluster) {
			cl.node(cl.hook().NodeID, down)
			cl.advance(hookPatience - time.Second)
			cl.node(cl.hook().NodeID, func(n *store.Node) { n.Status.State = swarm.NodeStateReady })
			cl.advance(5 * time.Second)
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			cl.shows("v2", 1, "")
		},
		"the node is lost after the start, and then before it": func(cl *testCluster) {
			cl.node(cl.hook().NodeID, down)
			cl.advance(hookPatience + time.Second)
			cl.shows("v1", 1, "the result is unknown")
			cl.unprepared = swarm.TaskStatePreparing
			cl.send(hooked("v2"))
			cl.node(cl.hook().NodeID, down)
			cl.unprepared = ""
			cl.advance(time.Second)
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			cl.shows("v2", 3, "")
		},
		"a service without replicas runs its hook when it gets some": func(cl *testCluster) {
			cl.finish(cl.hook(), swarm.TaskStateComplete)
			s := hooked("v3")
			s.Mode = replicas(0)
			cl.send(s)
			cl.shows("", 1, "")
			cl.send(hooked("v3"))
			cl.shows("", 2, "waiting for pre-start")
		},
	} {
		t.Run(name, func(t *testing.T) { whileHookRuns(t, fn) })
	}
}

func TestScheduleContinuesWhileHeld(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		for _, after := range []string{"", "missing"} {
			s := stackSpec("svc", "image"+after, label.Schedule, "* * * * *", label.After, after)
			s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
			cl.send(s)
		}
		cl.advance(2 * time.Minute)
		cl.expect(2, "ran the first version", func(t *store.Task) bool { return t.SpecVersion == 1 })
		cl.shows("", 0, "waiting for service missing to be created")
	})
}
