package services

import (
	"math"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Failures that repeat stretch the restart delay. Any change of the service, such as new credentials, ends that at once.
const (
	// After crashes, the delay grows by half each time. It passes the default delay after a dozen.
	minCrashDelay, maxCrashDelay = 100 * time.Millisecond, time.Minute
	// After rejections it doubles, because each attempt may be a refused login.
	minRejectDelay, maxRejectDelay = time.Second, 2 * time.Minute
	// checkPatience is how long a health check may take to fail a task that has never worked.
	checkPatience = 10 * time.Minute
)

// failuresBefore returns store.Task.Failures for the successor t of last.
func (r *restarts) failuresBefore(t, last *store.Task) uint8 {
	if !tasklife.Failed(last) || last.SpecVersion != t.SpecVersion {
		return 0
	}
	soon := max(r.policy.delay, crashDelay(last.Failures)) + steadyRun
	if last.Why().Has(reasons.Unhealthy) {
		soon += checkPatience
	}
	if r.changedSince(last) || last.Status.State == swarm.TaskStateFailed && last.UpdatedAt.Sub(last.Began()) > soon {
		return 1
	}
	return min(last.Failures, math.MaxUint8-1) + 1
}

func (r *restarts) changedSince(t *store.Task) bool { return r.service.UpdatedAt.After(t.Began()) }

// backoff returns the least delay of t after its predecessor last. A task that its node has accepted does not wait for earlier rejections.
func (r *restarts) backoff(t, last *store.Task) time.Duration {
	switch {
	case t.Failures < 2 || r.changedSince(t) && !t.CreatedAt.IsZero():
		return 0
	case t.Status.State == swarm.TaskStateRejected, last.Status.State == swarm.TaskStateRejected && starting(t) && !prepared(t):
		return tick.Backoff{Min: minRejectDelay, Max: maxRejectDelay}.Delay(int(t.Failures) - 1)
	case last.Status.State == swarm.TaskStateRejected:
		return 0
	}
	return crashDelay(t.Failures)
}

func prepared(t *store.Task) bool { return !tasklife.Before(t.Status.State, swarm.TaskStateReady) }

func crashDelay(failures uint8) time.Duration {
	return time.Duration(min(float64(minCrashDelay)*math.Pow(1.5, float64(failures)-2), float64(maxCrashDelay)))
}
