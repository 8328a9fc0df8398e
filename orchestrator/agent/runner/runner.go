package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/moby/sys/signal"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/agent/runner/networks"
	"github.com/meshd/meshd/orchestrator/agent/runner/pull"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/agent/runner/taskfiles"
	"github.com/meshd/meshd/orchestrator/logs/kept"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// parts is what it takes to create and run a container. It does not change after New.
type parts struct {
	cfg      Config
	engine   *engine.Client
	puller   *pull.Puller
	networks *networks.Manager
	files    *taskfiles.Store
	storage  *storage.Store
	log      *slog.Logger
	// slots limits the load on the engine.
	slots       *semaphore.Weighted
	logDefaults logDefaults
	images      imageCache
}

// Runner starts, watches, stops and removes the containers of tasks.
type Runner struct {
	parts
	// Kept has the logs of ended tasks. The caller of New runs it.
	Kept   *kept.Store
	hub    *hub
	keeper *helper.Keeper
	// sleepers has the arguments of NoteSleeper, and reviewed the PIDs that Review has seen of those tasks.
	sleepers, reviewed sync.Map
	// empty has the mounts that were empty when a container started, until it is ready.
	empty sync.Map

	mu    sync.Mutex
	tasks map[string]string // task IDs, by container ID
}

// Wait implements agent.Runner.
func (r *Runner) Wait(ctx context.Context, id string) (agent.Exit, error) {
	w := r.hub.watch(id, true)
	for {
		ev, err := w.next(ctx)
		if err != nil {
			return agent.Exit{}, err
		}
		if ev == eventUnhealthy {
			_, state, _ := r.inspectContainer(ctx, id) // without it, the output is unknown
			return agent.Exit{}, unhealthy(state)
		}
		if ev == eventHealthy {
			continue
		}
		config, state, err := r.inspectContainer(ctx, id)
		if err == nil && !state.Running || errdefs.IsNotFound(err) {
			if err := r.storage.EndProcess(ctx, id); err != nil {
				return agent.Exit{}, err
			}
			r.files.RemoveSecrets(r.taskOf(id))
		}
		switch {
		case ev == eventDied && (err != nil || state.Running):
			return agent.Exit{Code: w.exitCode()}, nil // the engine has no further details
		case errdefs.IsUnavailable(err):
			// When the engine is available again, the watch gets eventInspect.
		case errdefs.IsNotFound(err):
			return agent.Exit{Code: exitUnknown, Cause: err.Error(), Why: reasons.Interrupted}, nil
		case err != nil:
			w.set(func(w *watch) { w.inspect = true }) // for the next call
			return agent.Exit{}, err
		case !state.Running:
			return r.withFirstStart(id, exitOf(state)), nil
		case healthOf(config, state) == healthUnknown:
			w.inspectLater()
		case healthOf(config, state) == container.Unhealthy:
			if w.reportUnhealthy() {
				return agent.Exit{}, unhealthy(state)
			}
		}
	}
}

// exitUnknown is the exit code for a container that was removed before its exit code was known.
// The engine uses the same value for containers that it finds dead.
const exitUnknown = 255

// Stop implements agent.Runner.
func (r *Runner) Stop(ctx context.Context, id string, seconds *int) error {
	if config, state, err := r.inspectContainer(ctx, id); err == nil && state.Running {
		netns.AwaitAccepted(ctx, "/proc", state.Pid)
		if servers := storage.ServersIn(id, state.Pid); len(servers) > 0 && seconds == nil && config.StopTimeout == nil {
			stopping, done := context.WithCancel(ctx)
			defer done()
			seconds = new(int(database.Grace / time.Second))
			go hurry(stopping, id, servers)
		}
	}
	// The signal and the grace period are part of the container's config, see package containerspec.
	_, err := r.engine.API().ContainerStop(ctx, id, client.ContainerStopOptions{Timeout: seconds})
	// If the container has never run, there is no event for its end.
	r.hub.watch(id, true).set(func(w *watch) { w.inspect = true })
	if err == nil || errdefs.IsNotFound(err) {
		defer r.files.RemoveSecrets(r.taskOf(id))
		return r.storage.EndProcess(ctx, id)
	}
	return engine.Classify(err)
}

// StopSignal implements agent.Runner.
func (r *Runner) StopSignal(ctx context.Context, id string) (syscall.Signal, error) {
	config, _, err := r.inspectContainer(ctx, id)
	if err != nil {
		return 0, err
	}
	if config == nil || config.StopSignal == "" {
		return syscall.SIGTERM, nil
	}
	return signal.ParseSignal(config.StopSignal)
}

// Remove implements agent.Runner.
func (r *Runner) Remove(ctx context.Context, id string) error {
	r.keeper.Release(r.taskOf(id))
	err := r.storage.RemoveContainer(ctx, id, true)
	if err != nil && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) { // conflict: being removed
		return engine.Classify(err)
	}
	if err := r.storage.EndProcess(ctx, id); err != nil {
		return err
	}
	r.hub.forget(id)
	r.empty.Delete(id)
	err = r.files.Remove(r.taskOf(id))
	r.mu.Lock()
	delete(r.tasks, id)
	r.mu.Unlock()
	return err
}

// taskOf returns the task ID of a container, even if the engine has already removed the
// container.
func (r *Runner) taskOf(container string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tasks[container]
}

func (r *Runner) setTask(container, task string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks[container] = task
}

// List implements agent.Runner.
func (r *Runner) List(ctx context.Context) ([]agent.Container, error) {
	own, err := r.engine.TaskContainers(ctx, engine.TaskFilter())
	if err != nil {
		return nil, err
	}
	out := make([]agent.Container, 0, len(own))
	tasks := make(map[string]bool, len(own))
	for _, c := range own {
		tasks[c.Labels[engine.LabelTaskID]] = true
		r.setTask(c.ID, c.Labels[engine.LabelTaskID])
		if c.State != container.StateExited { // a task runs only once
			c.State = r.engine.ConfirmState(ctx, c.ID, c.State)
		}
		out = append(out, agent.Container{ID: c.ID, TaskID: c.Labels[engine.LabelTaskID], State: engine.StateOf(c.State)})
	}
	for _, c := range r.storage.Living() {
		tasks[c.TaskID] = true
		r.setTask(c.ID, c.TaskID)
		out = append(slices.DeleteFunc(out, func(listed agent.Container) bool { return listed.ID == c.ID }), c)
	}
	r.files.RemoveStale(tasks)
	return out, nil
}

func (r *Runner) inspectContainer(ctx context.Context, id string) (*container.Config, *container.State, error) {
	c, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, nil, engine.Classify(err)
	}
	if c.Container.State == nil {
		return nil, nil, errors.New("the engine returned no state for container " + id)
	}
	r.noteRunning(c.Container)
	return c.Container.Config, c.Container.State, nil
}

func exitOf(s *container.State) agent.Exit {
	e := agent.Exit{Code: s.ExitCode, Cause: s.Error}
	if e.Cause == "" && s.OOMKilled {
		e.Cause, e.Why = agent.OutOfMemory, reasons.OutOfMemory
	}
	return e
}

// noteRunning records an inspected container and calls Config.OnRunning, if it runs and belongs to a task.
func (r *Runner) noteRunning(c container.InspectResponse) {
	task := r.taskOf(c.ID)
	if task == "" || !c.State.Running || c.Config == nil || c.HostConfig == nil {
		return
	}
	if r.storage.NoteProcess(c); r.cfg.OnRunning == nil {
		return
	}
	started, _ := time.Parse(time.RFC3339Nano, c.State.StartedAt) // the engine sets it for each running container
	r.cfg.OnRunning(tasklife.Container{
		ID: c.ID, PID: c.State.Pid, Started: started,
		TaskID: task, ServiceID: c.Config.Labels[engine.LabelServiceID], ServiceName: c.Config.Labels[engine.LabelServiceName],
		CPULimit: float64(c.HostConfig.NanoCPUs) / 1e9, MemoryLimit: uint64(max(c.HostConfig.Memory, 0)),
	})
}

// MayRun implements agent.Runner.
func (r *Runner) MayRun(ctx context.Context, id string) bool {
	return r.storage.Lives(id) || engine.StateOf(r.engine.ConfirmState(ctx, id, container.StateRunning)) == agent.ContainerRunning
}

// Dial connects to a TCP port of a task from inside its network namespace, so that it works with any network and any policy.
func (r *Runner) Dial(ctx context.Context, task string, port uint16) (*net.TCPConn, error) {
	id, err := r.engine.FindContainer(ctx, task)
	if err != nil {
		return nil, err
	}
	_, state, err := r.inspectContainer(ctx, id)
	if err != nil {
		return nil, err
	}
	if !state.Running || state.Paused {
		return nil, fmt.Errorf("the container is %s", state.Status)
	}
	return netns.Dial(ctx, state.Pid, port)
}

// Prepare implements agent.Runner. If it returns an error and no container, it has removed the
// task's files: the agent calls Remove only for containers, and each attempt writes the files
// again.
func (r *Runner) Prepare(ctx context.Context, t agent.Task) (string, error) {
	id, err := creator{&r.parts}.prepare(ctx, t)
	if id != "" {
		r.setTask(id, t.Task.ID)
		return id, err
	}
	if rerr := r.files.Remove(t.Task.ID); rerr != nil {
		r.log.Warn("cannot remove files of a task without a container", "task", t.Task.ID, "error", rerr)
	}
	return "", err
}

// Reload implements agent.Runner.
func (r *Runner) Reload(ctx context.Context, id string, t agent.Task, signal string) error {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	if err := r.files.Rewrite(ctx, t); err != nil {
		return err
	}
	c, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err = cmp.Or(err, r.files.LinkKept(c.Container.Mounts)); err == nil {
		_, err = r.engine.API().ContainerKill(ctx, id, client.ContainerKillOptions{Signal: signal})
	}
	if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // it has ended while the files were written
		r.files.RemoveSecrets(t.Task.ID)
	}
	return engine.Classify(err)
}
