package result

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// badStart returns a task of a Compose project that fails the change although its replica runs on, and the reason. The task is nil if there
// is none.
func (o Observation) badStart() (*swarm.Task, string) {
	rollsBack := o.updating() && o.config().FailureAction == swarm.UpdateFailureActionRollback
	neverHealthy := func(t swarm.Task) bool { return wanted(t) && !runs(t) && o.has(t, reasons.LeftUnhealthy) }
	if t := find(o.Current, neverHealthy); t != nil && !rollsBack {
		return t, o.name(*t) + " is " + t.Status.Err
	}
	if t := find(o.Current, o.failedFirst); t != nil && o.maySkipSetup() && !o.completes() && !rollsBack {
		return t, o.describe(*t) + halfFilled + `. If the data is complete, run "meshctl compose restart"`
	}
	return nil, ""
}

const halfFilled = ". A database skips the rest of its setup at the next start: correct the cause, and begin again with an empty volume"

func (o Observation) failedFirst(t swarm.Task) bool { return o.has(t, reasons.FirstStart) }

// maySkipSetup reports whether a failed first start is an error, and not only a warning. That holds for a database with scripts. Other
// programs may just crash until a dependency is ready, and their next deploy succeeds.
func (o Observation) maySkipSetup() bool {
	c := orZero(o.Service.Spec.TaskTemplate.ContainerSpec)
	script := func(target string) bool { return strings.HasPrefix(target, "/docker-entrypoint-initdb.d") }
	after, _ := order.ParseAfter(o.Service.Spec.Labels[label.After]) // the API has checked it
	return slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return script(m.Target) }) ||
		slices.ContainsFunc(c.Configs, func(r *swarm.ConfigReference) bool { return script(orZero(r.File).Name) }) ||
		slices.ContainsFunc(c.Secrets, func(r *swarm.SecretReference) bool { return script(orZero(r.File).Name) }) ||
		o.Service.PreviousSpec == nil && !slices.ContainsFunc(after, func(d order.Dependency) bool { return d.Condition == order.Started })
}
