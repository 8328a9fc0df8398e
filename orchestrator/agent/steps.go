package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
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
		return fmt.Errorf("No such container: %s", Name(w.assignment().Task, w.assignment().ServiceName)) //nolint:staticcheck // text of Swarm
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
		if len(task.Attachments) > 0 && !task.WayOut {
			err := w.agent.cfg.Dataplane.Free(HostPorts(task.Endpoint))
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
		w.publish(func(s *swarm.TaskStatus) { s.Err = w.imageWarning })
	}
	w.report(swarm.TaskStateReady, "prepared")
	return nil
}

// predecessorBindsPorts reports whether another task of the same replica may listen on ports of this node, itself or through the engine.
func (w *worker) predecessorBindsPorts() bool {
	own := w.assignment().Task
	return slices.ContainsFunc(w.agent.unfinished(), func(other *worker) bool {
		t := other.assignment()
		return t.Task.ServiceID == own.ServiceID && t.Task.Slot == own.Slot && (t.WayOut || len(t.Task.NetworksAttachments) == 0)
	})
}

// checkExclusive returns a temporary error if the task's ports or generic resources may still be in
// use. Managers forget the removed tasks of a node that is down, so they can hand these out again
// before the node has stopped the old containers.
func (w *worker) checkExclusive() error {
	t := w.assignment()
	if len(HostPorts(t.Endpoint)) == 0 && len(t.Task.GenericResources) == 0 {
		return nil
	}
	if old := w.agent.unassignedRunning(); old != "" {
		return fmt.Errorf("the container of removed task %s %s: %w", old, tasklife.NotStopped, errdefs.ErrUnavailable)
	}
	return nil
}

func (w *worker) start(ctx context.Context) error {
	if w.portsTaken {
		if err := w.agent.cfg.Dataplane.Free(HostPorts(w.assignment().Endpoint)); err != nil {
			return err
		}
	}
	if err := w.admit(ctx, true); err != nil {
		return err
	}
	if err := w.awaitLease(ctx); err != nil {
		return err
	}
	if err := w.awaitStorage(ctx); errdefs.IsNotFound(err) {
		w.container = Container{} // it was pruned while it waited, maybe for hours for its data; the next step creates it again
		return nil
	} else if err != nil {
		return err
	}
	if w.container.State != ContainerRunning {
		if err := w.agent.awaitPolicy(ctx, w.assignment(), w.rested); err != nil {
			return err
		}
	}
	if err := w.beforeLaunch(ctx); err != nil {
		return err
	}
	w.container.State = ContainerRunning // even if Start fails, the container has to be stopped
	process, err := w.agent.cfg.Runner.Start(ctx, w.container.ID)
	var exit *ExitError
	switch {
	case errors.Is(err, ErrUnhealthy):
		return w.stopUnhealthy(ctx, err)
	case errors.As(err, &exit):
		w.container.State = ContainerExited
		w.setExit(exit.Exit.Code)
		return err
	case err != nil && !errdefs.IsUnavailable(err) && ctx.Err() == nil:
		if w.startAgain() {
			return nil
		}
		w.container.State = ContainerExited
		return fmt.Errorf("%s: %w", StartFailed, err)
	case err != nil:
		return err
	}
	exposed := process.Exposed[:min(len(process.Exposed), protocol.MaxExposed)]
	w.agent.expose(w.assignment(), exposed)
	w.setStatus(func(s *swarm.TaskStatus) {
		w.exposed = exposed
		s.ContainerStatus = &swarm.ContainerStatus{ContainerID: w.container.ID, PID: process.PID}
		s.PortStatus.Ports = HostPorts(w.task.Endpoint)
	})
	w.report(swarm.TaskStateRunning, startedMessage(process, w.assignment().Task.Spec.ContainerSpec))
	return nil
}

// startedMessage returns the status message of a running task. It warns of mistyped mounts, because managers may not have the image.
func startedMessage(p Process, spec *swarm.ContainerSpec) string {
	if spec != nil {
		if warning := unmounted.Warning(p.Volumes, spec.Mounts); warning != "" {
			return unmounted.Started + warning
		}
	}
	return "started"
}

func (w *worker) wait(ctx context.Context) error {
	exit, err := w.awaitExit(ctx)
	if errors.Is(err, ErrUnhealthy) {
		return w.stopUnhealthy(ctx, err)
	}
	if err != nil {
		return err
	}
	w.container.State = ContainerExited
	w.setExit(exit.Code)
	if err := exit.Err(); err != nil {
		return err
	}
	w.report(swarm.TaskStateComplete, "finished")
	return nil
}

// stopUnhealthy stops a container whose health check failed with cause, and returns the error for
// the task.
func (w *worker) stopUnhealthy(ctx context.Context, cause error) error {
	if err := w.agent.cfg.Runner.Stop(ctx, w.container.ID); err != nil {
		return err
	}
	exit, err := w.agent.cfg.Runner.Wait(ctx, w.container.ID)
	if err != nil {
		return err
	}
	w.container.State = ContainerExited
	w.setExit(exit.Code)
	if exit.Code == 0 || tasklife.Rank(w.status.State) < tasklife.Rank(swarm.TaskStateRunning) {
		return cause
	}
	exit.Cause = cause.Error()
	return exit.Err()
}

// stop stops the container. If the task is running, it is drained first.
func (w *worker) stop(ctx context.Context) error {
	if w.container.State == ContainerCreated {
		// No process runs, but Stop releases what was created for it.
		if err := w.agent.cfg.Runner.Stop(ctx, w.container.ID); err != nil {
			return err
		}
	}
	if w.container.State == ContainerRunning {
		task := w.assignment()
		if w.status.State == swarm.TaskStateRunning && len(task.Task.NetworksAttachments) > 0 && !w.target().Gone {
			w.agent.drain(ctx, w.id)
		}
		if err := w.agent.cfg.Runner.Stop(ctx, w.container.ID); err != nil {
			return err
		}
		exit, err := w.agent.cfg.Runner.Wait(ctx, w.container.ID)
		if err != nil {
			return err
		}
		w.container.State = ContainerExited
		w.setExit(exit.Code)
	}
	if tasklife.Before(w.status.State, swarm.TaskStateComplete) {
		w.report(swarm.TaskStateShutdown, "shutdown")
	}
	return nil
}
