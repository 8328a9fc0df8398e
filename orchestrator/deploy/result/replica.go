package result

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

const (
	// defaultMonitor is how long a task must run if the service does not say.
	defaultMonitor = 5 * time.Second
	// A replica is in a crash loop after loopFailures failures that span loopTime.
	loopFailures = 3
	loopTime     = 30 * time.Second
	// successorTime is how long the leader may take to replace a task, including an election.
	successorTime = 10 * time.Second
	// periodicDelay is the restart delay from which a task that exits with status 0 is taken for periodic work instead of a crash loop.
	periodicDelay = time.Minute
)

// replica is what the observations so far have shown of a slot.
type replica struct {
	task      swarm.Task
	why       reasons.Task
	since     time.Time   // when task was first seen in its state
	lastEnded *swarm.Task // the last task that ended by itself, or nil

	failures                  uint64
	firstFailure, lastFailure time.Time
}

// next returns the replica after a further observation. It counts replaced tasks, because the swarm may keep no history of failed ones.
func (r replica) next(s slot, o Observation) replica {
	t := s.tasks[0]
	if r.task.ID != "" && t.ID != r.task.ID {
		old := find(s.tasks, func(t swarm.Task) bool { return t.ID == r.task.ID })
		if old == nil && !r.why.Has(reasons.AwaitsVolume) || old != nil && endedByItself(*old) { // an operation on volumes may replace it
			if r.failures == 0 || o.othersStart {
				r.failures, r.firstFailure = 0, o.Now
			}
			r.failures++
			r.lastFailure = o.Now
		}
	}
	if t.ID != r.task.ID || t.Status.State != r.task.Status.State || t.DesiredState != r.task.DesiredState {
		r.since = o.Now
	}
	r.task, r.why, r.lastEnded = t, o.Reasons[t.ID], cmp.Or(find(s.tasks, endedByItself), r.lastEnded)
	return r
}

// phase is the state of a replica. A report names a replica of the highest phase.
type phase int

const (
	completed  phase = iota
	sleeping         // starts when its service is used
	stable           // has run for the monitor time
	monitored        // runs, but not for long enough
	working          // is a task of a job and runs, or waits for a copy of its volume
	starting         // has a node
	blocked          // has no node, no task that could start, or an unhealthy one
	restarting       // starts again after a failure
	looping          // fails again and again
	exhausted        // has failed, and the restart policy allows no further attempt
)

func (r replica) phase(o Observation) phase {
	t := r.task
	switch {
	case r.completed(o):
		return completed
	case r.exhausted(o):
		return exhausted
	case r.failures >= loopFailures && r.failures > orZero(o.policy().MaxAttempts) && r.lastFailure.Sub(r.firstFailure) >= loopTime:
		return looping
	case r.why.Has(reasons.Sleeping):
		return sleeping
	case runs(t) && r.why.Has(reasons.LeftUnhealthy):
		return blocked
	case runs(t) && o.completes(), wanted(t) && r.why.Has(reasons.AwaitsVolume):
		return working
	case runs(t) && max(o.Now.Sub(r.since), o.Service.UpdatedAt.Sub(t.UpdatedAt)) >= o.config().Monitor: // by either clock
		return stable
	case runs(t):
		return monitored
	case !wanted(t) || tasklife.Before(t.Status.State, swarm.TaskStateAssigned):
		return blocked
	case r.failures > 0 && r.lastEnded != nil, r.lastEnded != nil && t.DesiredState == swarm.TaskStateReady:
		return restarting
	}
	return starting
}

// completed reports whether the replica has done its work.
func (r replica) completed(o Observation) bool {
	p := o.policy()
	if r.task.Status.State == swarm.TaskStateComplete {
		return o.job() || p.Condition == swarm.RestartPolicyConditionNone || p.Condition == swarm.RestartPolicyConditionOnFailure || r.exhausted(o)
	}
	return orZero(p.Delay) >= periodicDelay && wanted(r.task) && r.task.DesiredState == swarm.TaskStateReady &&
		r.lastEnded != nil && r.lastEnded.Status.State == swarm.TaskStateComplete
}

// exhausted reports whether the task has ended and gets no successor. The API does not show how many attempts are left.
func (r replica) exhausted(o Observation) bool {
	if r.why.Has(reasons.ResultUnknown) {
		return true
	}
	if !ended(r.task) || !tasklife.Before(swarm.TaskStateRunning, r.task.DesiredState) {
		return false
	}
	if o.updating() && r.task.CreatedAt.Before(orZero(o.update().StartedAt)) { // a repeated update tries again
		return false
	}
	never := o.policy().Condition == swarm.RestartPolicyConditionNone
	if never && endedByItself(r.task) && !o.updating() && o.Service.UpdatedAt.Before(r.task.UpdatedAt) { // no update will step in
		return true
	}
	return (never || orZero(o.policy().MaxAttempts) > 0) && o.Now.Sub(r.since) >= successorTime
}
