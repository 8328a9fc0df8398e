package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// This file has what a worker does while its task runs: reloads, looks at its data and its health, and the checks for a primary.

// awaitExit is Runner.Wait. Meanwhile it reloads the task when its assignment asks for that.
func (w *worker) awaitExit(ctx context.Context) (exit Exit, err error) {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		exit, err = w.agent.cfg.Runner.Wait(waiting, w.container.ID)
	}()
	var retry, look <-chan time.Time
	for attempt, due := 1, true; ; {
		health, evicted := w.reviewHealth(ctx)
		if evicted != nil {
			stop()
			<-done
			if err == nil { // it has just ended by itself
				return exit, nil
			}
			return exit, evicted
		}
		look = w.keepLooking(ctx)
		if due {
			retry = nil
			if judged := w.reviewSleep(ctx); !w.reload(ctx) || !judged {
				retry = time.After(w.agent.cfg.Backoff.Delay(attempt))
				attempt++
			}
		}
		due = true
		select {
		case <-done:
			return exit, err
		case <-w.assigned:
		case <-retry:
		case <-look:
			due = false
		case <-health:
			due = false
		}
	}
}

// reload gives a running task the files of its assignment and the signal, if it needs them. It returns false if it has to be repeated.
//
// Versions also change without a request: back after a failed reload, and when the cluster is restored from a backup.
func (w *worker) reload(ctx context.Context) bool {
	t := w.assignment()
	r := cmp.Or(t.Reload, protocol.Reload{Signal: t.Service.Labels[label.Reload]})
	asked := r.Number > 0 && !r.EndsWith(w.status.Message)
	if !asked && w.loaded == fileVersionsOf(t) || r.Signal == "" || w.target().interrupts() {
		return true
	}
	err := w.agent.cfg.Runner.Reload(ctx, w.container.ID, Task{Assignment: t, Node: w.agent.desc}, r.Signal)
	if ctx.Err() != nil || errdefs.IsUnavailable(err) {
		return false
	}
	w.loaded = fileVersionsOf(t)
	result := r.Done()
	if err != nil {
		result = r.Failed()
		w.agent.log.Warn("cannot reload task", "task", w.id, "error", protocol.Truncate(err.Error(), protocol.MaxStatusText))
	}
	if r.Number > 0 {
		w.publish(w.why&^reasons.InMessage, func(s *swarm.TaskStatus) { s.Message = result })
	}
	return true
}

// fileVersionsOf returns a text that identifies the versions of a task's secrets and configs.
func fileVersionsOf(t protocol.Assignment) string {
	if c := t.Task.Spec.ContainerSpec; c != nil {
		return c.Labels[label.Files]
	}
	return ""
}

// check returns the value of label.Primary while the task has to be checked, or else "".
func (w *worker) check() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gone || w.status.State != swarm.TaskStateRunning || w.status.ContainerStatus == nil || !isReplica(w.task.Task) {
		return ""
	}
	return w.task.Service.Labels[label.Primary]
}

func (w *worker) beginChecks() {
	if w.check() != "" {
		w.checks.Wake()
	}
}

func (w *worker) watchClaim(ctx context.Context) {
	c := w.current().ContainerStatus
	watchPrimary(ctx, w.agent.cfg.Runner, primaryTask{
		Container: c.ContainerID, PID: c.PID, Last: w.assignment().Claim, Check: w.check, Report: w.setClaim,
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found.Claim = protocol.PrimaryCheck{}
}

// setClaim tells the data plane of a result at once, and the managers until they have it.
func (w *worker) setClaim(c protocol.PrimaryCheck) {
	w.mu.Lock()
	known := c == w.found.Claim && c == w.task.Claim
	w.found.Claim = c
	w.mu.Unlock()
	// Without a session, the node would not hear that another task has taken over.
	deposed := c.Failure != "" && c.Failure != noResponse && !w.agent.Connected()
	if w.agent.cluster.setFailing(w.id, !c.Passes || deposed) {
		w.agent.updateView()
	}
	if !known {
		w.agent.reports.putNewest(w.update)
	}
}
