package checks

import (
	"fmt"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// A scheduled job is overdue after this many periods without a success, and no sooner than after minOverdue.
const overduePeriods, minOverdue = 3, time.Minute

// overdueJob reports a scheduled job that does not succeed, whatever the reason.
func (sc *serviceCase) overdueJob() *check.Finding {
	s := sc.service.Schedule
	if s == nil || s.Fruitless < overduePeriods || sc.done > 0 && sc.done >= sc.wanted || !sc.Passed(s.FruitlessSince.Add(minOverdue)) {
		return nil
	}
	name := sc.service.Spec.Name
	f := &check.Finding{Brief: " does not succeed", Problem: store.Problem{
		Reason: catalog.JobOverdue, Severity: store.SeverityError, Since: s.FruitlessSince,
		Cause:  " has not succeeded in any run that was due since " + s.FruitlessSince.UTC().Format(check.ExpiryLayout),
		Advice: "see `meshctl service ps --no-trunc " + name + "`",
	}}
	if sc.running > 0 {
		f.Cause += ": a task still runs"
		f.Advice = fmt.Sprintf("see `meshctl service logs %s`. If it hangs, `meshctl service update --detach --force %[1]s` starts it again. "+
			"The label %s limits the time of each run", name, label.Timeout)
	}
	return f
}

// hasUnknownResult reports whether a job has given up a task that must not run twice. A node that returns replaces the task's status.
func (sc *serviceCase) hasUnknownResult(t *store.Task) bool {
	once := tasklife.JobWithoutRetry(sc.service.Spec.Mode, &sc.service.Spec.TaskTemplate)
	return t.Why().Has(reasons.ResultUnknown) || once && tasklife.In(t, tasklife.GivenUp)
}
