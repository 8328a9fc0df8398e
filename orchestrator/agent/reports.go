package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// maxReportFailures is the number of failed reports in a row after which the agent changes to
// another manager, after about 30 to 60 seconds. A missing leader is not a reason to change: if
// another manager knows a leader, this one ends the session.
const maxReportFailures = 12

// maxReport limits the size of a StatusReport in bytes. Managers would reject a request above
// rpc.MaxRequest each time, and then the node could not report any task.
const maxReport = rpc.MaxRequest / 2

// reports is a queue of task statuses to send to the managers. It keeps the newest status of
// each task.
type reports struct {
	mu      sync.Mutex
	pending map[string]protocol.StatusUpdate
	// inFlight is the size of the batch that is being sent.
	inFlight int
	// coming counts the workers that may have a new status, and have yet to queue it.
	coming atomic.Int32
	wake   chan struct{}
}

func newReports() *reports {
	return &reports{pending: map[string]protocol.StatusUpdate{}, wake: make(chan struct{}, 1)}
}

func (r *reports) put(u protocol.StatusUpdate) {
	r.putNewest(func() protocol.StatusUpdate { return u })
}

// putNewest is put for other goroutines than the task's worker, whose status must not replace a newer one.
func (r *reports) putNewest(update func() protocol.StatusUpdate) {
	r.mu.Lock()
	u := update()
	r.pending[u.TaskID] = u
	r.mu.Unlock()
	r.notify()
}

func (r *reports) notify() { tick.Wake(r.wake) }

// drop removes the status of a task that is no longer assigned.
func (r *reports) drop(taskID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, taskID)
}

// take removes a batch from the queue. If it cannot be delivered, return it with giveBack. The
// size of a batch is limited, so call take until it returns nothing.
func (r *reports) take() []protocol.StatusUpdate {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []protocol.StatusUpdate
	size := 0
	for id, u := range r.pending {
		text, _ := json.Marshal(u) // if this fails, so does the request
		size += len(text)
		if len(out) == protocol.MaxStatusUpdates || len(out) > 0 && size > maxReport {
			break
		}
		out = append(out, u)
		delete(r.pending, id)
	}
	r.inFlight = len(out)
	return out
}

// delivered reports whether the managers have received all statuses.
func (r *reports) delivered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending)+r.inFlight == 0 && r.coming.Load() == 0
}

// giveBack returns an undelivered batch to the queue, except where a newer status is queued.
func (r *reports) giveBack(updates []protocol.StatusUpdate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight = 0
	for _, u := range updates {
		if _, newer := r.pending[u.TaskID]; !newer {
			r.pending[u.TaskID] = u
		}
	}
}

// runFlusher sends the queued statuses, including those from before the session.
func (a *Agent) runFlusher(ctx context.Context, addr string) error {
	a.reports.notify()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.reports.wake:
		}
		for failures := 0; ; {
			batch := a.reports.take()
			if len(batch) == 0 {
				break
			}
			err := a.call(ctx, addr, protocol.PathStatus, protocol.StatusReport{Updates: batch}, &struct{}{})
			if err == nil {
				failures = 0
				continue
			}
			a.reports.giveBack(batch)
			if failures++; failures == maxReportFailures || sessionLost(err) {
				return fmt.Errorf("report statuses: %w", err)
			}
			if !tick.Sleep(ctx, a.cfg.Backoff.Delay(failures)) {
				return ctx.Err()
			}
		}
	}
}

// sessionLost reports whether an error means that the manager no longer knows this session.
func sessionLost(err error) bool {
	return errdefs.IsNotFound(err) || errdefs.IsFailedPrecondition(err)
}
