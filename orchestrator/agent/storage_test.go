package agent_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// writer returns a task of a service and a slot that writes to the volume "data".
func writer(id, service string, slot int, exclusive bool) protocol.Assignment {
	a := task(id, swarm.TaskStateAssigned, swarm.TaskStateRunning)
	a.ServiceName, a.Task.Slot, a.Exclusive = service, slot, exclusive
	a.Task.Spec.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}}
	return a
}

// slowToAssign gives the first task of a message time to start before the agent gets to the last one.
type slowToAssign struct{ agent.Runner }

func (slowToAssign) NoteService(string, swarm.Annotations) { time.Sleep(5 * time.Millisecond) }

func TestOneWriter(t *testing.T) {
	const unassigned = swarm.TaskState("")
	scaled := writer("new", "postgres", 2, false)
	scaled.Volumes = []protocol.TaskVolume{{Name: "data", Writes: true, Expected: true}}
	for _, tc := range []struct {
		name    string
		old     swarm.TaskState // desired state of the task db.1.old
		next    protocol.Assignment
		restart bool
		waits   bool
	}{
		{"the predecessor stops", swarm.TaskStateShutdown, writer("new", "db", 1, true), false, true},
		{"it stops, and the volume is for all replicas", swarm.TaskStateShutdown, writer("new", "db", 1, false), false, true},
		{"start-first", swarm.TaskStateRunning, writer("new", "db", 1, true), false, true},
		{"the service was removed and created again", unassigned, writer("new", "db", 1, true), false, true},
		{"the service has a new name", swarm.TaskStateRemove, writer("new", "postgres", 1, true), false, true},
		{"it has a new name and several replicas", swarm.TaskStateRemove, scaled, false, true},
		{"the only replica has another slot", swarm.TaskStateRemove, writer("new", "db", 2, true), false, true},
		{"the agent restarts", unassigned, writer("new", "db", 1, true), true, true},
		{"start-first with a volume for all replicas", swarm.TaskStateRunning, writer("new", "db", 1, false), false, false},
		{"another replica stops", swarm.TaskStateRemove, writer("new", "db", 2, false), false, false},
		{"another service runs", swarm.TaskStateRunning, writer("new", "backup", 1, true), false, false},
		{"another service is updated", swarm.TaskStateShutdown, writer("new", "backup", 1, true), false, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t)
			r.cfg.Runner = slowToAssign{r.engine}
			r.start()
			old := writer("old", "db", 1, true)
			r.send(full(old))
			r.waitForState("old", swarm.TaskStateRunning)
			stopped := r.engine.Hold("stop old")
			defer stopped()
			if tc.restart {
				r.stopAgent()
				r.cfg.StateDir = t.TempDir()
				r.start()
			}
			tasks := []protocol.Assignment{tc.next}
			for _, id := range []string{"a", "b", "c", "d", "e"} {
				tasks = append(tasks, task(id, swarm.TaskStateShutdown, swarm.TaskStateShutdown))
			}
			if old.Task.DesiredState = tc.old; tc.old != unassigned {
				tasks = append(tasks, old)
			}
			r.send(full(tasks...))
			if tc.waits {
				r.waitFor("the new task says what it waits for", func() bool {
					return strings.HasSuffix(r.managers.Status("new").Err, "db.1.old to stop: it still has volume data") ||
						r.engine.State("new") == agent.ContainerRunning
				})
				s := r.managers.Status("new")
				if r.engine.State("new") != agent.ContainerCreated || (s.Message == tasklife.NeedsStopFirst) != (tc.old == swarm.TaskStateRunning) {
					t.Fatalf("the container is %s, its status %+v", r.engine.State("new"), s)
				}
				r.engine.Exit("old", agent.Exit{})
			}
			if s := r.waitForState("new", swarm.TaskStateRunning); s.Err != "" {
				t.Errorf("the running task has the error %q", s.Err)
			}
		})
	}
}

// A container must not keep its volumes if managers have given up its task.
func TestEndedTaskIsStopped(t *testing.T) {
	r := newRig(t)
	r.engine.Add("old", agent.ContainerRunning, agent.Exit{})
	r.start()
	r.send(full(task("old", swarm.TaskStateOrphaned, swarm.TaskStateShutdown)))
	r.waitFor("the container has stopped", func() bool { return r.engine.State("old") == agent.ContainerExited })
}

// gate is an agent.Volumes that admits nothing at 0, containers at 1, and their start at 2.
type gate struct{ atomic.Int32 }

func (g *gate) Admit(_ context.Context, volumes []protocol.TaskVolume, starting bool) error {
	if level := g.Load(); level == 0 || level == 1 && starting {
		return errdefs.ErrUnavailable.WithMessage(volumes[0].Name + " is away")
	}
	return nil
}

func (*gate) Mark(context.Context, string) protocol.VolumeID { return "" }

func (*gate) Stamp(context.Context, string, time.Time) error { return nil }

func (*gate) Report(context.Context, []protocol.Volume) (protocol.VolumeReport, error) {
	return protocol.VolumeReport{}, nil
}

func TestTaskWaitsForItsData(t *testing.T) {
	r, g, db := newRig(t), &gate{}, writer("db", "db", 1, true)
	r.cfg.Volumes, db.Volumes = g, []protocol.TaskVolume{{Name: "data"}}
	r.start()
	r.send(full(db))
	for _, state := range []swarm.TaskState{swarm.TaskStatePreparing, swarm.TaskStateReady} {
		r.waitFor("the task says why it stays "+string(state), func() bool {
			s := r.managers.Status("db")
			return s.State == state && s.Err == "data is away"
		})
		g.Add(1)
	}
	r.waitForState("db", swarm.TaskStateRunning)
}

// marker is an agent.Volumes that notes whether the container of task db ran when its volume was marked.
type marker struct {
	gate
	rig    *rig
	states chan agent.ContainerState
}

func (m *marker) Mark(context.Context, string) protocol.VolumeID {
	m.states <- m.rig.engine.State("db")
	return "A"
}

// A volume that was recorded before level 3 has no mark.
func TestVolumeIsMarkedBeforeTheStart(t *testing.T) {
	r, db := newRig(t), writer("db", "db", 1, true)
	m := &marker{rig: r, states: make(chan agent.ContainerState, 10)}
	m.Store(2)
	r.cfg.Volumes, db.Volumes = m, []protocol.TaskVolume{{Name: "data", Writes: true, Expected: true, Required: true}}
	r.start()
	r.send(full(db))
	r.waitForState("db", swarm.TaskStateRunning)
	if len(m.states) == 0 || <-m.states == agent.ContainerRunning {
		t.Error("the task has started on a volume without a mark")
	}
}

func TestPrunedSuccessorIsCreatedAgain(t *testing.T) {
	r, db := newRig(t), writer("db", "db", 1, true)
	db.Task.DesiredState = swarm.TaskStateReady
	r.start()
	r.send(full(db))
	r.engine.Remove(t.Context(), r.waitForState("db", swarm.TaskStateReady).ContainerStatus.ContainerID)
	db.Task.DesiredState = swarm.TaskStateRunning
	r.send(full(db))
	r.waitForState("db", swarm.TaskStateRunning)
}

func TestWaitsAreExplained(t *testing.T) {
	r, db := newRig(t), writer("db", "db", 1, true)
	db.Task.DesiredState = swarm.TaskStateReady
	r.start()
	r.send(full(db, mesh(task("web", swarm.TaskStateAssigned, swarm.TaskStateRunning))))
	r.waitForState("db", swarm.TaskStateReady)
	r.engine.SetDown(true)
	db.Task.DesiredState = swarm.TaskStateRunning
	r.send(change(db))
	r.waitFor("a task says that the engine is down", func() bool { return r.managers.Status("db").Err != "" })
	r.waitFor("a task says that its network is missing", func() bool { return strings.Contains(r.managers.Status("web").Err, "has not arrived") })
	r.engine.SetDown(false)
	if s := r.waitForState("db", swarm.TaskStateRunning); s.Err != "" {
		t.Errorf("the running task has the error %q", s.Err)
	}
}
