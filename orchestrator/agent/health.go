package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// recoveryPoll is how often an unhealthy container is inspected.
const recoveryPoll = time.Second

// leaveUnhealthy reports an ErrUnhealthy of a task that runs on.
func (w *worker) leaveUnhealthy(err error) {
	w.explain(reasons.LeftUnhealthy, tasklife.LeftUnhealthy+strings.TrimPrefix(err.Error(), ErrUnhealthy.Error()))
}

// reviewHealth follows a running task that was left unhealthy. It returns when to call it again, or ErrUnhealthy if the task has to end.
func (w *worker) reviewHealth(ctx context.Context) (<-chan time.Time, error) {
	switch {
	case !w.why.Has(reasons.LeftUnhealthy) || w.target().interrupts():
		return nil, nil
	case w.agent.cfg.Runner.Recovered(ctx, w.container.ID):
		w.explain(w.imageReason(), w.imageWarning)
		return nil, nil
	case !w.assignment().Spared:
		return nil, fmt.Errorf("%w%s", ErrUnhealthy, strings.TrimPrefix(w.status.Err, tasklife.LeftUnhealthy))
	}
	return time.After(recoveryPoll), nil
}
