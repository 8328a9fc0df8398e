package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

func (w *worker) execute(ctx context.Context, s step) error {
	switch s {
	case stepAccept:
		w.report(swarm.TaskStateAccepted, "accepted")
	case stepPrepare:
		return w.prepare(ctx)
	case stepRest:
		return w.rest(ctx)
	case stepStart:
		return w.start(ctx)
	case stepWait:
		return w.wait(ctx)
	case stepStop:
		return w.stop(ctx)
	case stepLost:
		name := Name(w.assignment().Task, w.assignment().ServiceName)
		return reasons.With(reasons.Interrupted, fmt.Errorf("No such container: %s", name)) //nolint:staticcheck // text of Swarm
	case stepRemove:
		if err := w.agent.cfg.Runner.Remove(ctx, w.container.ID); err != nil {
			return err
		}
		w.container = Container{}
	case stepIdle, stepDone:
	}
	return nil
}

func (w *worker) prepare(ctx context.Context) error {
	w.report(swarm.TaskStatePreparing, "preparing")
	if w.container.State == ContainerNone || w.container.State == ContainerCreated {
		if err := w.checkExclusive(); err != nil {
			return err
		}
		if err := w.admit(ctx, false); err != nil {
			return err
		}
		task, err := w.agent.complete(ctx, w.assignment())
		if err != nil {
			return err
		}
		for _, a := range task.Attachments {
			if err := w.agent.cfg.Dataplane.Overlap(a.Network); err != nil {
				return err
			}
		}
		// On its own networks, the engine itself detects ports that are in use.
		if len(task.Attachments) > 0 && !task.HasGateway {
			err := w.agent.cfg.Dataplane.Free(protocol.HostPorts(task.Endpoint))
			if w.portsTaken = err != nil; w.portsTaken && !(task.Early && w.predecessorBindsPorts()) {
				return err
			}
		}
		w.imageWarning, task.OnNote = "", w.noteImage
		id, err := w.agent.cfg.Runner.Prepare(ctx, task)
		if id != "" {
			w.container = Container{ID: id, TaskID: w.id, State: ContainerCreated}
			w.setStatus(func(s *swarm.TaskStatus) { s.ContainerStatus = &swarm.ContainerStatus{ContainerID: id} })
		}
		if err != nil {
			return err
		}
	}
	if t := w.assignment(); t.Early {
		if err := w.agent.awaitDataplane(ctx, t); err != nil {
			return err
		}
	}
	if w.stale {
		w.stale = false
		w.publish(w.imageReason(), func(s *swarm.TaskStatus) { s.Err = w.imageWarning })
	}
	w.report(swarm.TaskStateReady, "prepared")
	return nil
}

// predecessorBindsPorts reports whether another task of the same replica may listen on ports of this node, itself or through the engine.
func (w *worker) predecessorBindsPorts() bool {
	own := w.assignment().Task
	return slices.ContainsFunc(w.agent.unfinished(), func(other *worker) bool {
		t := other.assignment()
		return t.Task.ServiceID == own.ServiceID && t.Task.Slot == own.Slot && (t.HasGateway || len(t.Task.NetworksAttachments) == 0)
	})
}

// checkExclusive returns a temporary error if the task's ports or generic resources may still be in
// use. Managers forget the removed tasks of a node that is down, so they can hand these out again
// before the node has stopped the old containers.
func (w *worker) checkExclusive() error {
	t := w.assignment()
	if len(protocol.HostPorts(t.Endpoint)) == 0 && len(t.Task.GenericResources) == 0 {
		return nil
	}
	if old := w.agent.unassignedRunning(); old != "" {
		return reasons.With(reasons.AwaitsStop,
			fmt.Errorf("the container of removed task %s %s: %w", old, tasklife.NotStopped, errdefs.ErrUnavailable))
	}
	return nil
}

func (w *worker) start(ctx context.Context) error {
	if w.agent.MayBeClone() && w.agent.Manager(ctx) == "" {
		return ctx.Err()
	}
	if w.portsTaken {
		if err := w.agent.cfg.Dataplane.Free(protocol.HostPorts(w.assignment().Endpoint)); err != nil {
			return err
		}
	}
	if err := w.admit(ctx, true); err != nil {
		return err
	}
	if err := w.awaitLease(ctx); err != nil {
		return err
	}
	if err := w.awaitData(ctx); errdefs.IsNotFound(err) {
		w.container = Container{} // it is outdated, or was pruned while it waited for hours; the next step creates it again
		return nil
	} else if err != nil {
		return err
	}
	if w.container.State != ContainerRunning {
		if err := w.agent.awaitPolicy(ctx, w.assignment(), w.rested); err != nil {
			return err
		}
	}
	if err := w.inherit(ctx); err != nil {
		return err
	}
	if err := w.beforeLaunch(ctx); err != nil {
		return err
	}
	w.container.State = ContainerRunning // even if Start fails, the container has to be stopped
	process, err := w.agent.cfg.Runner.Start(ctx, w.container.ID)
	if errors.Is(err, ErrUnhealthy) && label.InProject(w.assignment().Task.Spec.ContainerSpec) { // it may be in the middle of an import
		w.noteProcess(process)
		w.leaveUnhealthy(err)
		limited, cancel := w.withTimeLimit(ctx)
		defer cancel()
		if process, err = w.agent.cfg.Runner.AwaitHealthy(limited, w.container.ID); err != nil && limited.Err() != nil && ctx.Err() == nil {
			return w.stopFailed(ctx, context.Cause(limited))
		}
	}
	var exit *ExitError
	switch {
	case errors.Is(err, ErrUnhealthy):
		return w.stopFailed(ctx, err)
	case errors.As(err, &exit):
		w.container.State = ContainerExited
		return cmp.Or(w.noteExit(ctx, exit.Exit.Code), reasons.With(exit.Exit.Why, err))
	case err != nil && !errdefs.IsUnavailable(err) && ctx.Err() == nil:
		if w.startAgain() {
			return nil
		}
		w.container.State = ContainerExited
		return fmt.Errorf("%w: %w", ErrStartFailed, err)
	case err != nil:
		return err
	}
	w.noteProcess(process)
	if c := w.assignment().Task.Spec.ContainerSpec; process.HasVolumes || c != nil && len(c.Mounts) > 0 {
		_, _, _ = w.look(ctx, true) // so the data has an owner before it has clients; the next look reports an error
	}
	w.report(swarm.TaskStateRunning, "started")
	return nil
}

// awaitData is awaitStorage for a container that has the volumes of its task. Otherwise it returns errdefs.ErrNotFound.
func (w *worker) awaitData(ctx context.Context) error {
	if w.container.State == ContainerCreated && tasklife.Before(w.status.State, swarm.TaskStateStarting) {
		if lacks, err := w.agent.cfg.Runner.LacksVolume(ctx, w.container.ID, w.assignment()); err != nil || lacks {
			return cmp.Or(err, error(errdefs.ErrNotFound))
		}
	}
	return w.awaitStorage(ctx)
}

// noteProcess adds the process and its ports to the next status.
func (w *worker) noteProcess(process Process) {
	exposed := process.Exposed[:min(len(process.Exposed), protocol.MaxExposed)]
	w.agent.expose(w.assignment(), exposed)
	w.setStatus(func(s *swarm.TaskStatus) {
		w.found.Exposed = exposed
		w.found.Checked, w.found.Volumeless = w.task.Spared && process.Checked, w.task.Spared && !process.HasVolumes
		s.ContainerStatus = &swarm.ContainerStatus{ContainerID: w.container.ID, PID: process.PID}
		s.PortStatus.Ports = protocol.HostPorts(w.task.Endpoint)
	})
}

// withTimeLimit returns a context that ends when a task with label.Timeout has had its present status for that long.
func (w *worker) withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	t := w.assignment()
	limit := label.TimeLimit(t.Service.Labels)
	if limit == 0 || t.Task.JobIteration == nil || w.container.State != ContainerRunning {
		return ctx, func() {}
	}
	cause := reasons.With(reasons.TimedOut, fmt.Errorf("it has reached its time limit of %v", limit))
	return context.WithDeadlineCause(ctx, w.status.Timestamp.Add(limit), cause)
}

// lostExit is the exit code that the engine gives a container whose process is gone when the engine starts.
const lostExit = 255

func (w *worker) wait(ctx context.Context) error {
	limited, cancel := w.withTimeLimit(ctx)
	defer cancel()
	exit, err := w.awaitExit(limited)
	switch {
	case errors.Is(err, ErrUnhealthy) && w.assignment().Spared:
		w.leaveUnhealthy(err)
		return nil
	case errors.Is(err, ErrUnhealthy):
		if w.why.Has(reasons.LeftUnhealthy) && len(w.assignment().Task.NetworksAttachments) > 0 {
			w.agent.drain(ctx, w.assignment().Task)
		}
		return w.stopFailed(ctx, err)
	case err != nil && limited.Err() != nil && ctx.Err() == nil:
		return w.stopFailed(ctx, context.Cause(limited))
	case err != nil:
		return err
	case exit.Code == lostExit && w.container.State == ContainerExited:
		exit.Why |= reasons.Interrupted
	}
	if err := cmp.Or(w.noteExit(ctx, exit.Code), exit.Err()); err != nil {
		return err
	}
	w.report(swarm.TaskStateComplete, "finished")
	return nil
}

// stopFailed stops a container that has failed although it runs, and returns the error for the task.
func (w *worker) stopFailed(ctx context.Context, cause error) error {
	if err := w.agent.cfg.Runner.Stop(ctx, w.container.ID, nil); err != nil {
		return err
	}
	exit, err := w.agent.cfg.Runner.Wait(ctx, w.container.ID)
	if err != nil {
		return err
	}
	if err := w.noteExit(ctx, exit.Code); err != nil {
		return err
	}
	if exit.Code == 0 || tasklife.Rank(w.status.State) < tasklife.Rank(swarm.TaskStateRunning) {
		return cause
	}
	exit.Cause, exit.Why = cause.Error(), reasons.Of(cause)
	return exit.Err()
}

// stop stops the container. If the task is running, it is drained first.
func (w *worker) stop(ctx context.Context) error {
	if w.container.State == ContainerCreated {
		// No process runs, but Stop releases what was created for it.
		if err := w.agent.cfg.Runner.Stop(ctx, w.container.ID, nil); err != nil {
			return err
		}
	}
	if w.container.State == ContainerRunning {
		task := w.assignment()
		if w.status.State == swarm.TaskStateRunning && len(task.Task.NetworksAttachments) > 0 && !w.target().Gone {
			w.agent.drain(ctx, task.Task)
			w.awaitClients(ctx)
		}
		if err := w.agent.cfg.Runner.Stop(ctx, w.container.ID, stopped.Grace(task.Task.Labels)); err != nil {
			return err
		}
		exit, err := w.agent.cfg.Runner.Wait(ctx, w.container.ID)
		if err != nil {
			return err
		}
		if err := w.noteExit(ctx, exit.Code); err != nil {
			return err
		}
	} else if w.container.State == ContainerExited { // as after a power cut
		if _, _, err := w.look(ctx, false); err != nil {
			return err
		}
	}
	if tasklife.Before(w.status.State, swarm.TaskStateComplete) {
		w.report(swarm.TaskStateShutdown, "shutdown")
	}
	return nil
}
