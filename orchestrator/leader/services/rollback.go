package services

import (
	"reflect"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// tooManyFailures reports whether more of the new tasks failed than the service tolerates.
func (r *rollout) tooManyFailures() bool {
	if r.config.FailureAction == swarm.UpdateFailureActionContinue || len(r.failed) == 0 {
		return false
	}
	return float32(len(r.failed))/float32(max(r.total, 1)) > r.config.MaxFailureRatio
}

// RolledBack begins the reason in the update status of a service whose update failed and was undone. It is still there when the rollback is
// complete.
const RolledBack = "update rolled back "

const updatePaused = "update paused "

// handleFailure pauses the update or rolls it back.
func (w statusWriter) handleFailure(failed *store.Task, action swarm.FailureAction) {
	reason := "due to failure or early termination of task " + failed.ID
	if why := tasklife.Problem(failed); why != "" {
		reason += ": " + why
	}
	if obstacle := absence.Obstacle(w.view, w.service); obstacle != "" {
		reason += "; " + obstacle
	}
	w.stopUpdate(reasons.Update{Task: failed.ID}, reason, action)
}

func (w statusWriter) stopUpdate(why reasons.Update, reason string, action swarm.FailureAction) {
	if w.current().State == swarm.UpdateStateRollbackStarted {
		w.set(swarm.UpdateStateRollbackPaused, why, "rollback paused "+reason, nil)
		return
	}
	if action != swarm.UpdateFailureActionRollback || w.service.PreviousSpec == nil {
		why.Undoes = w.undoesByDefault() && (!why.FailedRequests || label.Value(w.service.Spec.Labels, label.UpdateErrors) == "")
		message := updatePaused + reason
		if why.Undoes {
			message = reasons.UndoesText + reason
		}
		w.set(swarm.UpdateStatePaused, why, message, nil)
		return
	}
	why.RolledBack = true
	w.rollback(why, RolledBack+reason)
}

// rollback restores the previous spec. Its template is still stored, so tasks that already
// run it are left alone.
func (w statusWriter) rollback(why reasons.Update, message string) {
	next := *w.service
	next.Spec, next.PreviousSpec = *w.service.PreviousSpec, nil
	newest := uint64(0)
	found := false
	for _, s := range w.specs {
		newest = max(newest, s.Number)
		if s.Number != w.service.SpecVersion && reflect.DeepEqual(s.Template, next.Spec.TaskTemplate) {
			next.SpecVersion, found = s.Number, true
		}
	}
	if !found {
		next.SpecVersion = newest + 1
		w.d.spec = &store.Spec{ServiceID: next.ID, Number: next.SpecVersion, Template: next.Spec.TaskTemplate}
		for _, s := range w.specs {
			if s.Number == w.service.SpecVersion && registries.Same(s.Template, w.d.spec.Template) {
				w.d.spec.RegistryAuth = s.RegistryAuth
			}
		}
	}
	w.d.service = &next
	w.set(swarm.UpdateStateRollbackStarted, why, message, func(s *swarm.UpdateStatus) {
		s.StartedAt, s.CompletedAt = &w.now, nil
	})
}
