package agent

import (
	"context"
	"errors"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// leasePoll is the longest time until a task that waits for its lease checks whether it has arrived.
const leasePoll = 50 * time.Millisecond

var errLapsed = errors.New(fence.Stopped)

// fenced reports whether the task needs a lease. It can be called from any goroutine.
func (w *worker) fenced() bool {
	t := w.assignment()
	return t.Fenced || fence.Requested(t.Service.Labels)
}

// awaitLease returns when the task has its lease, or needs none. Until then, its status says what it waits for.
func (w *worker) awaitLease(ctx context.Context) error {
	const waiting = tasklife.AwaitsLease
	for began := time.Now(); ; {
		fenced := w.fenced()
		if fenced {
			w.agent.leases.request(w.id, w.container.ID, false)
		}
		held, lapsed, reason := w.agent.leases.state(w.id)
		if reason == "" && time.Since(began) > explainAfter {
			reason = "the leader has not granted it yet"
		}
		switch text := waiting + ": " + reason; {
		case lapsed:
			return errLapsed
		case held, !fenced, w.container.State == ContainerRunning:
			return nil
		case reason != "" && w.status.Err != text:
			w.publish(reasons.AwaitsLease, func(s *swarm.TaskStatus) { s.Message, s.Err = waiting, text })
		}
		if !tick.Sleep(ctx, min(leasePoll, time.Millisecond+time.Since(began)/4)) {
			return ctx.Err()
		}
	}
}

// beforeLaunch is the last step before the engine starts the container. The lease may have lapsed since awaitLease, or the label was added.
func (w *worker) beforeLaunch(ctx context.Context) error {
	if err := w.awaitLease(ctx); err != nil {
		return err
	}
	w.mu.Lock()
	w.launched = w.container.ID
	w.mu.Unlock()
	w.fenceRunning()
	return nil
}

// fenceRunning requests the lease for a container that was started without one, if the task needs it now. It can be called from any
// goroutine.
func (w *worker) fenceRunning() {
	if !w.fenced() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.launched != "" {
		w.agent.leases.request(w.id, w.launched, true)
	}
}

// releaseLease gives up the lease if the task has ended. If the lease had lapsed, the end is a shutdown whatever the exit code, so that it
// counts neither as a failure nor as a completion.
func (w *worker) releaseLease(s *swarm.TaskStatus) (lapsed bool) {
	if tasklife.Before(s.State, swarm.TaskStateComplete) {
		return false
	}
	w.mu.Lock()
	w.launched = ""
	w.mu.Unlock()
	if lapsed = w.agent.leases.release(w.id); lapsed {
		w.agent.log.Warn("fenced task stopped, its lease was not renewed", "task", w.id)
		s.State, s.Message, s.Err = swarm.TaskStateShutdown, "lease lapsed", fence.Stopped
	}
	return lapsed
}
