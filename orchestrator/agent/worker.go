package agent

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label/redact"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// worker runs one task.
type worker struct {
	agent *Agent
	id    string
	wake  chan struct{}
	// assigned gets a value after each new assignment.
	assigned chan struct{}
	queued   queue
	// checks runs watchClaim.
	checks *tick.Demand

	mu   sync.Mutex
	task protocol.Assignment
	gone bool
	// writes names the volumes that the task writes to. Its assignment lacks them once it has to stop.
	writes []string
	// launched is the ID of the container from its start until the task has ended.
	launched string
	// found has the fields of the status beyond Status and Reason, which update adds.
	found protocol.StatusUpdate
	// Only the worker's goroutine writes these.
	status swarm.TaskStatus
	why    reasons.Task

	// removing is set while a container that has stopped is being removed.
	removing atomic.Bool

	// The fields below belong to the worker's goroutine.
	container Container
	data      watcher
	// stale is set while the prepared container has to be created again, and recreated once a failed start was the reason.
	stale, recreated bool
	// rested is when the task began to sleep, or zero.
	rested time.Time
	// loaded identifies the versions of the files in the container.
	loaded string
	// portsTaken is set if the predecessor may have had the task's ports when it was prepared.
	portsTaken bool
	retries    int
	pulls      int // failed attempts to pull the image
	stalls     int // those of them that stalled
	// imageWarning is the text with tasklife.LocalImage, or empty.
	imageWarning string
	// pullBegan is the time of the first failure of a pull, and retryBegan that of the first retry.
	pullBegan, retryBegan time.Time
}

// newWorker returns a worker that continues from the status in the assignment.
func newWorker(a *Agent, task protocol.Assignment, c Container) *worker {
	task.Task.Status.Err = statusText(task.Task.Status.Err) // earlier versions saved longer texts
	a.cfg.Runner.NoteService(task.Task.ServiceID, task.Service)
	w := &worker{
		agent: a, id: task.Task.ID, wake: make(chan struct{}, 1), assigned: make(chan struct{}, 1), loaded: fileVersionsOf(task),
		task: task, status: task.Task.Status, container: c, why: reasons.TaskFromText(task.Task.Status), writes: writtenBy(task),
		checks: tick.NewDemand(), data: watcher{rules: task.Watch},
	}
	if w.why.Has(reasons.LocalImage) {
		w.imageWarning = w.status.Err
	}
	w.stale = c.State == ContainerNone && w.status.State == swarm.TaskStateReady
	if c.State == ContainerRunning && w.mayRun() {
		w.launched = c.ID
	}
	return w
}

// assign replaces the assignment, except for the status, which the worker knows better. The
// task may have been removed before, if an earlier manager was lagging.
func (w *worker) assign(task protocol.Assignment) {
	w.agent.cfg.Runner.NoteService(task.Task.ServiceID, task.Service)
	w.mu.Lock()
	if tasklife.Rank(task.Task.DesiredState) < tasklife.Rank(w.task.Task.DesiredState) {
		task.Task.DesiredState = w.task.Task.DesiredState
	}
	w.task, w.gone = task, false
	w.mu.Unlock()
	tick.Wake(w.assigned)
	w.beginChecks()
	w.notify()
}

// end stops the task, whatever the managers want.
func (w *worker) end() {
	w.mu.Lock()
	if tasklife.Rank(w.task.Task.DesiredState) < tasklife.Rank(swarm.TaskStateShutdown) {
		w.task.Task.DesiredState = swarm.TaskStateShutdown
	}
	w.mu.Unlock()
	w.notify()
}

// release tells the worker that its task is no longer assigned.
func (w *worker) release() {
	w.mu.Lock()
	w.gone = true
	w.mu.Unlock()
	w.notify()
}

func (w *worker) notify() { tick.Wake(w.wake) }

func (w *worker) target() target {
	w.mu.Lock()
	defer w.mu.Unlock()
	return target{Desired: w.task.Task.DesiredState, Gone: w.gone}
}

func (w *worker) assignment() protocol.Assignment {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.task
}

// current returns the newest status. It can be called from any goroutine.
func (w *worker) current() swarm.TaskStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status
}

// mayRun reports whether the task's container may be running. It can be called from any goroutine.
func (w *worker) mayRun() bool {
	return !w.removing.Load() && tasklife.Before(w.current().State, swarm.TaskStateComplete)
}

// update returns the newest status with all that managers store of it.
func (w *worker) update() protocol.StatusUpdate {
	w.mu.Lock()
	defer w.mu.Unlock()
	u := w.found
	u.TaskID, u.Status = w.id, w.status
	if w.why != 0 || w.status.Err != "" {
		u.Reason = new(w.why)
	}
	return u
}

// run executes steps until there is nothing left to do, or ctx ends.
func (w *worker) run(ctx context.Context) {
	defer w.checks.Start(ctx, w.watchClaim)()
	for ctx.Err() == nil {
		w.beginChecks()
		s := w.sleeperStep(next(w.status.State, w.target(), w.container.State))
		if s == stepDone {
			return
		}
		w.removing.Store(s == stepRemove)
		var err error
		if s == stepIdle {
			w.sleep(ctx, nil)
			continue
		}
		if s == stepPrepare || s == stepRest || s == stepStart || s == stepWait {
			err = w.interruptible(ctx, s)
		} else {
			err = w.execute(ctx, s)
		}
		w.handleResult(ctx, s, err)
	}
}

// sleep waits for a new target or the timer.
func (w *worker) sleep(ctx context.Context, timer <-chan time.Time) {
	select {
	case <-ctx.Done():
	case <-w.wake:
	case <-timer:
	}
}

// interruptible executes a step that may take long, and cancels it if the target no longer
// requires it.
func (w *worker) interruptible(ctx context.Context, s step) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- w.execute(ctx, s) }()
	for {
		select {
		case err := <-done:
			return err
		case <-w.wake:
			if s == stepRest || w.target().interrupts() {
				cancel()
				return <-done
			}
		}
	}
}

// explainAfter is how long a task is kept from starting until its status says why. The containers of a removed stack can hold its
// ports and networks for their whole grace period.
const explainAfter = 2 * time.Second

// handleResult turns the error of a step into a retry or a failure of the task.
func (w *worker) handleResult(ctx context.Context, s step, err error) {
	switch {
	case err == nil:
		w.retries = 0
	case ctx.Err() != nil, errors.Is(err, context.Canceled):
		// The agent ends, or the target has changed. The next step is chosen from the new
		// state.
	case errdefs.IsUnavailable(err), s == stepStop, s == stepRemove:
		if w.retries++; w.retries == 1 {
			w.retryBegan = time.Now()
		}
		if (s == stepPrepare || s == stepStart) && time.Since(w.retryBegan) > explainAfter {
			w.explain(reasons.Of(err), err.Error())
		}
		w.waitForRetry(ctx, w.agent.cfg.Backoff.Delay(w.retries), err)
	case errors.Is(err, ErrImage) && w.retryPull(ctx, err):
	default:
		w.fail(err)
	}
}

// waitForRetry waits for d or until the target changes.
func (w *worker) waitForRetry(ctx context.Context, d time.Duration, why error) {
	w.agent.log.Warn("task step failed, retrying", "task", w.id, "error", statusText(why.Error()))
	timer := time.NewTimer(d)
	defer timer.Stop()
	w.sleep(ctx, timer.C)
}

// fail ends the task with an error and keeps its last message, as Swarm does.
func (w *worker) fail(cause error) {
	state := swarm.TaskStateFailed
	if tasklife.Rank(w.status.State) < tasklife.Rank(swarm.TaskStateStarting) {
		state = swarm.TaskStateRejected
	}
	w.publish(reasons.Of(cause), func(s *swarm.TaskStatus) { s.State, s.Err = state, cause.Error() })
}

// report advances the state of the task. It does nothing if the task is already in this state
// or a later one.
func (w *worker) report(state swarm.TaskState, message string) {
	if tasklife.Rank(state) <= tasklife.Rank(w.status.State) {
		return
	}
	if state == swarm.TaskStateShutdown {
		w.imageWarning = ""
	}
	w.publish(w.imageReason(), func(s *swarm.TaskStatus) { s.State, s.Message, s.Err = state, message, w.imageWarning })
}

// explain says in the status why the task waits, unless it says so already.
func (w *worker) explain(why reasons.Task, text string) {
	if w.status.Err != statusText(text) {
		w.publish(why, func(s *swarm.TaskStatus) { s.Err = text })
	}
}

// publish changes the status. why has its reasons, except for those of a message that stays.
func (w *worker) publish(why reasons.Task, change func(*swarm.TaskStatus)) {
	next := w.status
	change(&next)
	if w.releaseLease(&next) {
		why = 0
	} else if next.Message == w.status.Message {
		why |= w.why & reasons.InMessage
	}
	if next.State != w.status.State && !tasklife.Before(w.status.State, swarm.TaskStateStarting) {
		w.noteWrites()
	}
	w.agent.reports.coming.Add(1)
	defer w.agent.reports.coming.Add(-1)
	w.setStatus(func(s *swarm.TaskStatus) {
		*s, w.why = next, why
		s.Err = statusText(s.Err)
		s.Timestamp = w.agent.cfg.Now().UTC()
	})
	w.agent.statusChanged(w.update(), w.target().Gone)
	if tasklife.Rank(w.status.State) >= tasklife.Rank(swarm.TaskStateComplete) && len(w.assignment().Local) > 0 {
		tick.Wake(w.agent.prunes) // managers do not report unused node-local networks
	}
}

// statusText prepares an error for a status or the log. Registries and engines quote texts of any length, and passwords.
func statusText(text string) string {
	return protocol.Truncate(redact.Text(text), protocol.MaxStatusText)
}

func (w *worker) setExit(code int) {
	w.setStatus(func(s *swarm.TaskStatus) {
		s.ContainerStatus = &swarm.ContainerStatus{ContainerID: w.container.ID, ExitCode: code}
	})
}

func (w *worker) setStatus(change func(*swarm.TaskStatus)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.status)
}
