package result

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife"
)

// decideHeld judges a version that has not begun. hook is the task that it waits for, or nil. Like a job, a hook may run for any time.
func decideHeld(s state, o Observation, hook *swarm.Task) (state, Verdict) {
	v, limit := Verdict{Text: o.update().Message, Task: hook, starts: hook != nil}, stallLimit
	status := orZero(hook).Status
	if status.Err != "" {
		v.Text += ": " + status.Err
	}
	if o.Update.Missing || hook != nil && tasklife.Before(status.State, swarm.TaskStateAssigned) {
		limit = blockedLimit
	}
	if v.Text != s.progress || status.State == swarm.TaskStateRunning || o.awaited != nil && o.awaited.Outcome == Undecided {
		s.progress, s.advanced = v.Text, o.Now
	}
	switch idle := o.Now.Sub(s.advanced); {
	case o.awaited != nil && o.awaited.Outcome == Failed && idle >= successorTime: // the leader may yet go on without it
		v.Outcome, v.Brief, v.Text = Failed, "has not begun", "still "+v.Text+", but that service has failed"
	case !s.patient && idle >= limit:
		v.Outcome, v.Brief, v.Text, v.starts = Failed, stalled, fmt.Sprintf("no progress for %s: %s", limit, v.Text), false
	}
	return s, v
}
