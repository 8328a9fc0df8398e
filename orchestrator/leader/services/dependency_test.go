package services

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// wantedOf returns the wanted tasks of a service, of which there must be n.
func (cl *testCluster) wantedOf(id string, n int) (tasks []*store.Task) {
	cl.Helper()
	cl.store.View(func(v *store.View) { tasks = v.TasksOfService(id) })
	if tasks = slices.DeleteFunc(tasks, func(t *store.Task) bool { return !tasklife.Wanted(t) }); len(tasks) != n {
		cl.Fatalf("%s has %d wanted tasks, want %d", id, len(tasks), n)
	}
	return tasks
}

func TestMigrationRunsFirst(t *testing.T) {
	for _, job := range []bool{false, true} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(3)
			cl.jobsHang = true
			stack := func(image string) []swarm.ServiceSpec {
				migrate := stackSpec("migrate", image, label.Once, fmt.Sprint(!job))
				if job {
					migrate.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
					migrate.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
				}
				return []swarm.ServiceSpec{stackSpec("svc", image, label.After, "migrate:completed"), migrate}
			}
			cl.sendStack(false, stack("v1")...)
			cl.shows("", 0, "waiting for service shop_migrate to be completed")
			cl.finish(cl.wantedOf("migrate", 1)[0], swarm.TaskStateComplete)
			cl.wantedOf("migrate", 0)

			cl.sendStack(true, stack("v2")[0])
			cl.shows("v1", 0, "only a part of the stack")
			cl.sendStack(false, stack("v2")...)
			cl.finish(cl.wantedOf("migrate", 1)[0], swarm.TaskStateFailed)
			cl.shows("v1", 0, "update paused because service shop_migrate failed in task")
			cl.sendStack(false, stack("v2")...)
			cl.finish(cl.wantedOf("migrate", 1)[0], swarm.TaskStateComplete)
			cl.shows("v2", 0, "update completed")
			if job {
				return
			}

			cl.sendStack(false, stack("v2")...)
			cl.wantedOf("migrate", 0)
			for _, s := range stack("v1") {
				cl.submit(deploy.Change{Spec: s, Restore: true})
			}
			cl.wantedOf("migrate", 0)
			cl.shows("v1", 0, "")
		})
	}
}

func TestMigrationLosesItsNode(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		stack := []swarm.ServiceSpec{stackSpec("svc", "v1", label.After, "migrate:completed"), stackSpec("migrate", "v1", label.Once, "true")}
		cl.unprepared = swarm.TaskStatePreparing
		cl.sendStack(false, stack...)
		cl.node(cl.wantedOf("migrate", 1)[0].NodeID, down)
		cl.unprepared = ""
		cl.advance(time.Second)

		cl.node(cl.wantedOf("migrate", 1)[0].NodeID, down)
		cl.advance(hookPatience - time.Second)
		cl.shows("", 0, "waiting for service")
		cl.advance(3 * time.Second)
		cl.shows("", 0, "the result is unknown")
		cl.wantedOf("migrate", 0)

		cl.sendStack(false, stack...)
		cl.node(cl.wantedOf("migrate", 1)[0].NodeID, drain)
		cl.finish(cl.wantedOf("migrate", 1)[0], swarm.TaskStateComplete)
		cl.expect(1, "are wanted", tasklife.Wanted)
	})
}

func TestConditions(t *testing.T) {
	for _, c := range []struct {
		after string
		db    swarm.TaskState
		held  bool
	}{
		{"db:started", swarm.TaskStatePreparing, true},
		{"db:started", swarm.TaskStateStarting, false},
		{"db", swarm.TaskStateStarting, true},
		{"shop_db", swarm.TaskStateRunning, false},
		{"db", swarm.TaskStateFailed, true},
		{"db:completed", swarm.TaskStateRunning, true},
		{"db:optional", swarm.TaskStateStarting, true},
		{"db:optional", swarm.TaskStateFailed, false},
		{"db,missing", swarm.TaskStateRunning, true},
		{"db,missing:optional", swarm.TaskStateRunning, false},
	} {
		for _, mode := range []swarm.ServiceMode{replicas(1), {Global: &swarm.GlobalService{}}} {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.agentsPaused = true
				db := stackSpec("db", "v1")
				db.Mode = mode
				cl.send(db, stackSpec("svc", "v1", label.After, c.after))
				cl.finish(cl.wantedOf("db", 1)[0], c.db)
				if held := len(cl.tasks(all)) == 0; held != c.held {
					cl.Errorf("%+v, %s: held is %v", c, deploy.ModeName(mode), held)
				}
			})
		}
	}
}

func TestDependencyThatWasRolledBack(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		db := stackSpec("db", "v2")
		db.UpdateConfig, cl.failingVersion = &swarm.UpdateConfig{FailureAction: swarm.UpdateFailureActionRollback}, 2
		cl.send(stackSpec("db", "v1"))
		cl.sendStack(false, db, stackSpec("svc", "v1", label.After, "db"))
		cl.shows("", 0, "service shop_db was rolled back")
		cl.send(stackSpec("svc", "v1", label.After, "db"))
		cl.shows("v1", 0, "")
	})
}

func TestCycleIsRefusedButNotAReversal(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.send(stackSpec("svc", "v1"), stackSpec("db", "v1", label.After, "svc"))
		reversed := stackSpec("svc", "v1", label.After, "db")
		if err := cl.submit(deploy.Change{Spec: reversed}); !strings.Contains(fmt.Sprint(err), "shop_svc -> shop_db -> shop_svc") {
			cl.Errorf("got %v, want the cycle", err)
		}
		cl.sendStack(false, reversed, stackSpec("db", "v1"))
	})
}

func TestStartedDoesNotAwaitTasksThatNeverCome(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		gpu, tool := stackSpec("gpu", "v1"), stackSpec("tool", "v1")
		gpu.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		gpu.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.gpu==yes"}}
		tool.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
		cl.send(gpu, tool)
		cl.node(cl.wantedOf("tool", 1)[0].NodeID, drain)
		cl.advance(time.Minute)
		cl.wantedOf("tool", 0)
		cl.send(stackSpec("svc", "v1", label.After, "gpu:started,tool:started"))
		cl.shows("v1", 0, "")
	})
}
