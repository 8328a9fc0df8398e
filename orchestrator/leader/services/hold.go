package services

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// A version that is held (package order) passes these stages. Each is stored with the change that begins the next, so a new leader
// neither repeats nor skips one.
//
//  1. The client has sent the whole stack.
//  2. The dependencies are ready (dependency.go).
//  3. The hooks have succeeded, one after the other (hook.go).
//  4. The hold ends, and a usual update begins.

// gate runs the hooks, the one-off commands and the hold of a service. Its methods add their changes to d.
type gate struct {
	*cycle
	data    *data
	evictor *evictor
	d       *decision
}

// reconcileHold advances the hold, and keeps the earlier version running meanwhile.
func (g gate) reconcileHold() {
	if order.Waits(g.service) {
		g.advance()
	}
	if g.d.service == nil { // otherwise, that change triggers another reconciliation
		g.keepServing()
	}
}

func (g gate) advance() {
	hold, hooks := g.service.Hold, order.Hooks(g.service)
	if i := slices.IndexFunc(g.hooks, func(t *store.Task) bool { return t.ID == hold.Task }); i >= 0 {
		g.followHook(g.hooks[i], fmt.Sprintf("pre-start step %d of %d", hold.Done+1, len(hooks)))
		return
	}
	switch {
	case g.awaitEarlierHook(), g.awaitStack(), g.awaitDependencies():
	case hold.Done < len(hooks):
		g.createHook(hooks[hold.Done])
	default:
		g.release()
	}
}

// keepServing reconciles the tasks as if the held version had not been requested. It replaces none that works.
func (g gate) keepServing() {
	if g.evictor.keepStopped(g.d) {
		return
	}
	if Tasks(g.service.Spec.Mode, 1) == 0 {
		g.d.remove(g.tasks)
		return
	}
	if g.service.Hold.Serving == 0 || g.service.PreviousSpec == nil {
		return
	}
	serving, snap := *g.service, g.snapshot
	serving.SpecVersion, serving.UpdateStatus = serving.Hold.Serving, nil
	serving.Spec.Mode, serving.Spec.TaskTemplate = serving.PreviousSpec.Mode, serving.PreviousSpec.TaskTemplate
	snap.service, snap.held = &serving, !tasklife.IsJob(serving.Spec.Mode)
	if r := newReconciler(snap); r != nil {
		r.reconcileTasks(g.d)
	}
	if scheduled := g.d.service; scheduled != nil { // a run of a job is due
		g.d.service = new(*g.service)
		g.d.service.JobStatus, g.d.service.Schedule = scheduled.JobStatus, scheduled.Schedule
	}
}

// change returns the service that the decision stores. The caller may modify it and its hold.
func (g gate) change() *store.Service {
	if g.d.service == nil {
		g.d.service = new(*g.service)
		g.d.service.Hold = new(*g.service.Hold)
	}
	return g.d.service
}

// wait shows a message that begins with order.Waiting.
func (g gate) wait(why reasons.Update, message string) {
	if why.Held = true; g.service.UpdateStatus.Message != message {
		g.change()
		statusWriter{g.cycle, g.d}.set(swarm.UpdateStateUpdating, why, message, nil)
	}
}

// fail pauses the update or rolls it back. The failure action "continue" pauses, too.
func (g gate) fail(why reasons.Update, reason string) {
	s := g.change()
	if updateConfig(s, swarm.UpdateStateUpdating).FailureAction != swarm.UpdateFailureActionRollback || s.Hold.Serving == 0 || s.PreviousSpec == nil {
		s.Hold.Failed, s.Hold.Task = true, ""
		statusWriter{g.cycle, g.d}.set(swarm.UpdateStatePaused, why, "update paused because "+reason, nil)
		return
	}
	s.Spec, s.SpecVersion, s.PreviousSpec, s.Hold = *s.PreviousSpec, s.Hold.Serving, nil, nil
	why.RolledBack = true
	statusWriter{g.cycle, g.d}.set(swarm.UpdateStateRollbackStarted, why, RolledBack+"because "+reason,
		func(u *swarm.UpdateStatus) { u.StartedAt = &g.now })
}

// release ends the hold. A service that runs once loses its failed tasks first, so that their slots are filled again.
func (g gate) release() {
	if failed := order.FailedRuns(g.service, g.tasks); g.runsOnce() && len(failed) > 0 {
		g.d.remove(failed)
		return
	}
	s := g.change()
	s.Hold, s.UpdateStatus = nil, nil
}
