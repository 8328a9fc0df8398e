package rollout

import (
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// held reports whether the requested version waits for another service or for a hook.
func (o observation) held() bool {
	return o.update().State == swarm.UpdateStateUpdating && strings.HasPrefix(o.update().Message, order.Waiting)
}

// awaitedAmong returns the verdict on the service that this one waits for, or nil if the command has not changed such a service.
func (o observation) awaitedAmong(watches []*watch) *verdict {
	for _, w := range watches {
		if strings.HasPrefix(o.update().Message, order.WaitingForService+w.Name+" ") {
			return &w.verdict
		}
	}
	return nil
}

// decideHeld judges a version that has not begun. hook is the task that it waits for, or nil. Like a job, a hook may run for any time.
func decideHeld(s state, o observation, hook *swarm.Task) (state, verdict) {
	v, limit := verdict{text: o.update().Message, task: hook, starts: hook != nil}, stallLimit
	status := orZero(hook).Status
	if status.Err != "" {
		v.text += ": " + status.Err
	}
	if strings.HasSuffix(v.text, order.Missing) || hook != nil && tasklife.Before(status.State, swarm.TaskStateAssigned) {
		limit = blockedLimit
	}
	if v.text != s.progress || status.State == swarm.TaskStateRunning || o.awaited != nil && o.awaited.outcome == undecided {
		s.progress, s.advanced = v.text, o.now
	}
	switch idle := o.now.Sub(s.advanced); {
	case o.awaited != nil && o.awaited.outcome == failed && idle >= successorTime: // the leader may yet go on without it
		v.outcome, v.text = failed, "still "+v.text+", but that service has failed"
	case !s.patient && idle >= limit:
		v.outcome, v.text, v.starts = failed, fmt.Sprintf("no progress for %s: %s", limit, v.text), false
	}
	return s, v
}
