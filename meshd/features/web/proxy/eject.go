package proxy

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/meshd/routing"
)

// ejection has the recent results of a task, and decides when a task that keeps failing gets no calls.
type ejection struct {
	until     atomic.Int64 // the end of the last ejection, in Unix nanoseconds
	succeeded atomic.Int64 // the last success, or zero if a failure followed it

	mu       sync.Mutex
	failures int // in a row
	since    time.Time
	length   time.Duration // of the last ejection, or zero if a success followed it
}

// Ejected reports whether the task should get no calls.
func (r *ejection) Ejected() bool {
	until := r.until.Load()
	return until != 0 && time.Now().UnixNano() < until
}

// Works reports whether the last call has succeeded, and is recent.
func (r *ejection) Works() bool { return time.Since(time.Unix(0, r.succeeded.Load())) < time.Minute }

// Fails reports whether the last call has failed, and is recent.
func (r *ejection) Fails() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.succeeded.Load() == 0 && time.Since(r.since) < time.Minute
}

// Succeed counts a success.
func (r *ejection) Succeed() { r.succeeded.Store(time.Now().UnixNano()) }

// Fail counts a failure. A task that returns is on probation: one failure ejects it for twice as long, unless a call succeeds first.
func (r *ejection) Fail(rule routing.Ejection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.succeeded.Swap(0) > r.until.Load() {
		r.failures, r.length = 0, 0
	}
	if r.failures == 0 || time.Since(r.since) > rule.Within {
		r.failures, r.since = 0, time.Now()
	}
	if r.failures++; rule.After > 0 && !r.Ejected() && (r.failures >= rule.After || r.length > 0) {
		r.length = max(rule.First, min(2*r.length, rule.Longest))
		r.until.Store(time.Now().Add(r.length).UnixNano())
	}
}
