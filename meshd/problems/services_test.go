package problems_test

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// The errors are those that engines, agents and the scheduler report.
func TestTaskProblems(t *testing.T) {
	for _, c := range []struct {
		state        swarm.TaskState
		err          string
		exit         int
		says, advice string
	}{
		{"pending", "no suitable node (2 nodes not available for new tasks; scheduling constraints not satisfied on 1 node: node.labels.disk==ssd)", 0,
			"no node can run|node.labels.disk==ssd", "docker node update --label-add disk=ssd NODE|--constraint-rm node.labels.disk==ssd web"},
		{"pending", "no suitable node (scheduling constraints not satisfied on 1 node: node.role==worker)", 0, "node.role==worker", "--constraint-rm OLD"},
		{"pending", "no suitable node (insufficient resources on 3 nodes: the service reserves 64GiB of memory)", 0, "reserves 64GiB of memory", "--reserve-memory"},
		{"pending", "no suitable node (host-mode port already in use on 2 nodes: 80/tcp by service shop)", 0, "80/tcp by service shop", "--publish-rm 8000 --publish-add mode=host,published=PORT,target=8000 web"},
		{"pending", "no suitable node (3 nodes not available for new tasks)", 0, "3 nodes not available", "meshctl task explain"},
		{"pending", "no suitable node (volume data is on node n2, which is down; bring the node back, or start with an empty volume: meshctl volume release data)", 0,
			"waits: volume data is on node n2, which is down", "bring the node back|`meshctl volume release data`"},
		{"rejected", "No such image: ngnix:1: pull access denied for ngnix, repository does not exist or may require 'docker login': denied: requested access to the resource is denied (--with-registry-auth passes credentials on)", 0,
			"image nginx:1|needs a login", "--with-registry-auth"},
		{"rejected", "No such image: nginx:nope: manifest for nginx:nope not found: manifest unknown: manifest unknown", 0, "nginx:1 does not exist", "docker service update --image"},
		{"rejected", `No such image: nginx:nope: failed to resolve reference "nginx:nope": nginx:nope: not found`, 0, "nginx:1 does not exist", "docker service update --image"},
		{"failed", `error during container init: exec: "/app": stat /app: no such file or directory`, 0, `has no program "/app"`, "--entrypoint"},
		{"failed", `starting container failed: exec: "--password=x": executable file not found in $PATH`, 127, `no program "--password"`, "--entrypoint"},
		{"failed", `starting container failed: exec: "/app": permission denied: unknown`, 126, `"/app": permission denied`, "docker service ps"},
		{"failed", "starting container failed: failed to initialize logging driver: dial tcp: connection refused", 128, "logging driver", "docker service ps"},
		{"preparing", "No such image: nginx:1: registry registry.test has not responded within 12s", 0, "node n1 does not have the image nginx:1, and cannot reach its registry: registry registry.test has not responded within 12s", "docker load"},
		{"rejected", "cannot pull image nginx:1: unexpected EOF", 0, "node n1 cannot get the image nginx:1: unexpected EOF", "docker pull nginx:1"},
		{"rejected", "port 8080/tcp is in use on this node by nginx (1234)", 0, "port 8080/tcp is in use on node n1 by nginx (1234)", "publish another port"},
		{"failed", "starting container failed: driver failed programming external connectivity: Bind for 0.0.0.0:80 failed: port is already allocated", 0, "taken on node n1|port is already allocated", "--publish-add"},
		{"failed", "dockerexec: unhealthy container: exit code 7, curl: (7) refused", 0, "health check fails", "--health-start-period"},
		{"failed", "task: non-zero exit (143): dockerexec: unhealthy container: exit code 1, out of memory", 143, "health check fails", "docker service logs web"},
		{"failed", "task: non-zero exit (137): out of memory", 137, "limit of 64MiB", "--limit-memory 128M web"},
		{"failed", "task: non-zero exit (137)", 137, "was killed", "dmesg"},
		{"failed", `starting container failed: OCI runtime create failed: exec: "nope": executable file not found in $PATH: unknown`, 127, `no program "nope"`, "--args"},
		{"failed", "starting container failed: exec /bin/app: exec format error", 0, "another kind of processor", "--constraint-add"},
		{"rejected", `invalid mount config for type "bind": bind source path does not exist: /data`, 0, "does not exist on node n1: /data", "volume"},
		{"rejected", "secret password no longer exists", 0, "secret password no longer exists", "--secret-add"},
		{"failed", "task: non-zero exit (3)", 3, "exits with code 3", "docker service logs --tail 50 web"},
		{"complete", "", 0, "exits by itself", "replicated-job"},
		{"complete", tasklife.LocalImage + ": dial tcp", 0, "exits by itself", "replicated-job"},
		{"failed", "something else", 0, "something else", "docker service ps --no-trunc web"},
	} {
		withRig(t, func(r *rig) {
			r.end(r.first, "shutdown", "", 0)
			if task := r.task(r.web, 1, c.state, c.err); tasklife.Ended(task) {
				r.end(task, c.state, c.err, c.exit)
				r.end(r.task(r.web, 1, "running", ""), c.state, c.err, c.exit)
				r.task(r.web, 1, "ready", "")
			}
			p := r.after(10*time.Second, "error|service web|"+c.says+"|"+c.advice)
			if strings.Contains(p.Cause, "curl") || strings.Contains(c.err, "curl") != strings.Contains(p.Output, "curl") {
				r.Errorf("got %+v, want the output of a health check only in Output", p)
			}
		})
	}
}

func TestCrashLoopIsOneProblem(t *testing.T) {
	for _, history := range []bool{true, false} {
		withRig(t, func(r *rig) {
			task := r.first
			crash := func() {
				id := task.ID
				if task = r.crash(task); !history {
					storetest.Do(r, r.store, r.store.Local(), func(tx *store.Tx) { tx.Remove(tx.Task(id)) })
				}
			}
			crash()
			r.after(25 * time.Second)
			crash()
			opened := r.after(25*time.Second, "crash_loop|code 3")
			for i := range 20 {
				if history && i%5 == 0 {
					r.elect()
				}
				crash()
				if p := r.after(25*time.Second, "crash_loop"); !p.CreatedAt.Equal(opened.CreatedAt) || !p.Since.Equal(opened.Since) {
					r.Fatalf("got %+v, want the problem to stay open: %+v", p, opened)
				}
			}
			r.after(time.Minute)
		})
	}
}

func TestSlowCrashLoop(t *testing.T) {
	withRig(t, func(r *rig) {
		for range 2 {
			r.first = r.crash(r.first)
			r.after(time.Second)
			r.after(20 * time.Minute)
		}
		r.crash(r.first)
		r.after(30*time.Minute, "crash_loop")
		r.after(time.Hour)
	})
}

// A program exits until its database is up, and once more when the database's node reboots.
func TestFailedStartsAndALaterCrashAreNoLoop(t *testing.T) {
	for _, run := range []time.Duration{time.Minute, 20 * time.Minute} {
		for _, moved := range []bool{false, true} {
			withRig(t, func(r *rig) {
				move := func(t *store.Task) *store.Task {
					r.end(t, "shutdown", "", 0)
					return r.task(r.web, 1, "running", "")
				}
				task := move(r.first)
				for range 2 {
					time.Sleep(5 * time.Second)
					task = r.crash(task)
				}
				r.after(run)
				if moved {
					task = move(task)
				}
				r.crash(task)
				r.after(15 * time.Second)
			})
		}
	}
}

func TestNewAttemptIsNoAllClear(t *testing.T) {
	withRig(t, func(r *rig) {
		r.end(r.first, "failed", "task: non-zero exit (3)", 3)
		r.after(time.Hour, "0 of 1|no further attempt|--force web")
		next := r.task(change(r, r.web, func(s *store.Service) { s.SpecVersion++ }), 1, "starting", "")
		r.after(time.Minute, "0 of 1")
		change(r, next, func(t *store.Task) { t.Status.State = "running" })
		r.after(time.Second)
	})
}

func TestFailedJobIsAProblemUntilARunSucceeds(t *testing.T) {
	withRig(t, func(r *rig) {
		job := r.service("job", 1)
		run := func(number uint64) *store.Task {
			job = change(r, job, func(s *store.Service) {
				s.Spec.Mode, s.JobStatus = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}, &swarm.JobStatus{JobIteration: swarm.Version{Index: number}}
			})
			time.Sleep(time.Second)
			return r.task(job, 0, "running", "")
		}
		r.end(run(1), "failed", "task: non-zero exit (3)", 3)
		r.after(time.Hour, "job has not finished|code 3")
		second := run(2)
		r.after(time.Minute, "job")
		r.end(second, "complete", "", 0)
		r.after(time.Second)
	})
}

func TestIntendedEndsAreNoProblems(t *testing.T) {
	withRig(t, func(r *rig) {
		r.end(r.task(r.service("migrate", 1), 1, "running", ""), "complete", "", 0)
		for range 5 { // a worker that starts afresh every minute
			r.end(r.first, "complete", "", 0)
			r.first = r.task(r.web, 1, "running", "")
			r.after(time.Minute)
		}
	})
}

func TestSingleKillForMemory(t *testing.T) {
	withRig(t, func(r *rig) {
		r.end(r.first, "failed", "task: non-zero exit (137): out of memory", 137)
		r.task(r.web, 1, "running", "")
		r.after(5*time.Minute, "out_of_memory")
		r.after(6 * time.Minute)
	})
}

func TestStoppedUpdates(t *testing.T) {
	withRig(t, func(r *rig) {
		status := func(state swarm.UpdateState, message string) {
			change(r, r.web, func(s *store.Service) { s.UpdateStatus = &swarm.UpdateStatus{State: state, Message: message} })
		}
		status("updating", "update in progress")
		r.after(time.Hour)
		status("paused", "update paused due to failure")
		r.after(time.Second, "error update_stopped|due to failure|docker service rollback web")
		r.service("migrate", 0)
		r.web = change(r, r.web, func(s *store.Service) { s.Spec.Labels = map[string]string{"mesh.after": "migrate"} })
		status("paused", "update paused because service migrate failed in task 1")
		r.after(time.Minute, "error update_stopped|--no-trunc migrate|docker service rollback web")
		status("rollback_completed", "rollback completed: update rolled back due to failure")
		r.after(time.Second, "warning rolled_back|due to failure")
		change(r, r.web, func(s *store.Service) {
			s.UpdateStatus = &swarm.UpdateStatus{State: "completed", Message: "update completed; warning: 9 of 20", CompletedAt: new(time.Now())}
		})
		r.after(time.Minute, "warning update_errors|9 of 20|docker service rollback web")
		r.after(time.Hour)
		status("rollback_completed", "rollback completed") // by a user
		r.after(time.Second)
	})
}

func TestServiceThatCannotGrow(t *testing.T) {
	withRig(t, func(r *rig) {
		limit := func(text string) {
			change(r, r.web, func(s *store.Service) {
				s.Spec.Labels, s.Scaling = map[string]string{"mesh.scale": "1..3"}, &store.Scaling{Limit: text}
			})
		}
		limit("maximum")
		r.after(time.Second, "warning scale_maximum|maximum of 3|mesh.scale=1..6 web")
		limit("service web: its limit is 2")
		r.after(time.Second, "warning scale_limited|may not grow: its limit is 2")
		limit("")
		r.after(time.Second)
	})
}

func TestWaits(t *testing.T) {
	const never, stopping = 24 * time.Hour, 5*time.Minute + 30*time.Second
	for _, c := range []struct {
		state, desired swarm.TaskState
		err            string
		limit          time.Duration
	}{
		{"preparing", "running", "volume data is missing", 5 * time.Second},
		{"preparing", "ready", "volume data is missing", 5 * time.Second},
		{"ready", "running", tasklife.WaitingFor + "db.1.old to stop", stopping},
		{"preparing", "running", "the container of removed task old " + tasklife.NotStopped, stopping},
		{"assigned", "ready", "", 3 * time.Minute},
		{"pending", "running", "", 3 * time.Minute},
		{"ready", "running", tasklife.LocalImage, 3 * time.Minute},
		{"starting", "running", "", 10 * time.Minute},
		{"preparing", "running", tasklife.Pulling, 30 * time.Minute},
		{"ready", "ready", "", never},
		{"ready", "ready", tasklife.AwaitsVolume + "data", never},
		{"preparing", "shutdown", "volume data is missing", never},
	} {
		withRig(t, func(r *rig) {
			task := change(r, r.task(r.web, 1, c.state, c.err), func(t *store.Task) { t.DesiredState = c.desired })
			if r.after(c.limit - time.Second); c.limit != never {
				r.after(2*time.Second, "task_waits|"+tasklife.Problem(task))
			}
		})
	}
}

func TestLastAttemptEndsWithoutAnError(t *testing.T) {
	for condition, want := range map[swarm.RestartPolicyCondition][]string{"any": {"0 of 1|exits by itself|no further attempt"}, "on-failure": nil} {
		withRig(t, func(r *rig) {
			change(r, r.web, func(s *store.Service) {
				s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: condition, MaxAttempts: new(uint64(1))}
			})
			r.end(change(r, r.crash(r.first), func(t *store.Task) { t.Restarts = 1 }), "complete", "", 0)
			r.after(time.Hour, want...)
		})
	}
}

func TestDrainedNodeNeedsNoGlobalTask(t *testing.T) {
	withRig(t, func(r *rig) {
		change(r, r.web, func(s *store.Service) { s.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} })
		r.end(r.first, "failed", "task: non-zero exit (3)", 3)
		r.after(time.Minute, "no further attempt")
		change(r, r.node("n1", "ready"), func(n *store.Node) { n.Spec.Availability = "drain" })
		r.after(time.Minute)
	})
}

func TestSilentEngineExplainsAWait(t *testing.T) {
	withRig(t, func(r *rig) {
		r.save(&store.Conditions{NodeID: "n1", List: []store.Condition{{Type: store.EngineSilent}}})
		r.task(r.service("db", 1), 1, "assigned", "")
		r.after(time.Hour, "engine_silent|db has 0 of 1")
	})
}

func TestTaskThatWaitsHasNotMoved(t *testing.T) {
	withRig(t, func(r *rig) {
		r.loseNode()
		change(r, r.node("n1", "down"), func(n *store.Node) { n.Spec.Role, n.Spec.Availability = "manager", "drain" })
		change(r, r.first, func(t *store.Task) { t.Stranded, t.DesiredState = true, "shutdown" })
		r.after(time.Minute, "n1 is down; web has 0 of 1")
	})
}

func TestGlobalServiceLosesItsOnlyNode(t *testing.T) {
	withRig(t, func(r *rig) {
		change(r, r.web, func(s *store.Service) { s.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} })
		r.node("n1", "down")
		change(r, r.first, func(t *store.Task) { t.Stranded = true })
		r.after(time.Minute, "n1 is down; web runs on no node")
		r.node("n1", "ready")
		r.save(r.first)
		r.after(time.Minute)
	})
}

func TestReplicasWithoutTasks(t *testing.T) {
	withRig(t, func(r *rig) {
		change(r, r.web, func(s *store.Service) { s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(2))} })
		r.after(time.Minute, "replicas_missing|1 of 2")
		r.task(r.web, 2, "running", "")
		r.after(time.Second)
	})
}

func TestFailedMigrationIsOneProblem(t *testing.T) {
	withRig(t, func(r *rig) {
		r.end(r.task(r.service("migrate", 1), 1, "running", ""), "failed", "task: non-zero exit (3)", 3)
		change(r, r.web, func(s *store.Service) {
			s.Spec.Labels = map[string]string{"mesh.after": "migrate"}
			s.UpdateStatus = &swarm.UpdateStatus{State: "paused", Message: "update paused because service migrate failed in task 1"}
		})
		r.after(time.Minute, "service migrate|code 3|web has stopped its update")
	})
}

func TestSleepIsNoProblemButALateWakeIs(t *testing.T) {
	withRig(t, func(r *rig) {
		r.web = change(r, r.web, func(s *store.Service) {
			s.Spec.Labels, s.Sleep = map[string]string{"mesh.idle": "1m"}, &store.Sleep{Stopped: true}
			s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
		})
		r.first = change(r, r.first, func(t *store.Task) { t.Slept = true })
		r.end(r.first, "failed", "task: non-zero exit (143)", 143)
		next := r.task(r.web, 1, "ready", "")
		next = change(r, next, func(t *store.Task) { t.Dormant, t.DesiredState = true, "ready" })
		r.after(time.Hour)
		change(r, r.web, func(s *store.Service) { s.Sleep = nil })
		change(r, next, func(t *store.Task) { t.Status.Err = "waiting for task 1 to stop on node n1" })
		r.after(35*time.Second, "error|wake_failed|has not stopped yet")
		change(r, next, func(t *store.Task) { t.Status.State = "running" })
		r.after(time.Hour)
		change(r, next, func(t *store.Task) { t.DesiredState, t.Status.State = "running", "starting" })
		r.after(25 * time.Second)
		r.after(15*time.Second, "error|wake_failed|within 30s")
		change(r, next, func(t *store.Task) { t.Status.State = "running" })
		r.after(time.Hour)
	})
}

func TestPastCrashesDoNotHideAWait(t *testing.T) {
	withRig(t, func(r *rig) {
		task := r.crash(r.first)
		r.after(time.Minute)
		r.crash(task)
		r.after(15*time.Second, "crash_loop")
		r.task(r.web, 2, "pending", "no suitable node (insufficient resources on 1 node)")
		r.after(15*time.Second, "unschedulable")
	})
}
