package services

import (
	"reflect"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// tooManyFailures reports whether more of the new tasks failed than the service tolerates.
func (c *cycle) tooManyFailures(r rollout) bool {
	if r.config.FailureAction == swarm.UpdateFailureActionContinue || len(r.failed) == 0 {
		return false
	}
	return float32(len(r.failed))/float32(max(r.total, 1)) > r.config.MaxFailureRatio
}

// RolledBack begins the reason in the update status of a service whose update failed and was undone. It is still there when the rollback is
// complete.
const RolledBack = "update rolled back "

// handleFailure pauses the update or rolls it back.
func (c *cycle) handleFailure(failed *store.Task, action swarm.FailureAction, d *decision) {
	reason := "due to failure or early termination of task " + failed.ID
	if why := tasklife.Problem(failed.Status); why != "" {
		reason += ": " + why
	}
	if c.updateStatus(d).State == swarm.UpdateStateRollbackStarted {
		c.setStatus(d, swarm.UpdateStateRollbackPaused, "rollback paused "+reason, nil)
		return
	}
	if action != swarm.UpdateFailureActionRollback || c.service.PreviousSpec == nil {
		c.setStatus(d, swarm.UpdateStatePaused, "update paused "+reason, nil)
		return
	}
	c.rollback(RolledBack+reason, d)
}

// rollback restores the previous spec. Its template is still stored, so tasks that already
// run it are left alone.
func (c *cycle) rollback(message string, d *decision) {
	next := *c.service
	next.Spec, next.PreviousSpec = *c.service.PreviousSpec, nil
	newest := uint64(0)
	found := false
	for _, s := range c.specs {
		newest = max(newest, s.Number)
		if s.Number != c.service.SpecVersion && reflect.DeepEqual(s.Template, next.Spec.TaskTemplate) {
			next.SpecVersion, found = s.Number, true
		}
	}
	if !found {
		next.SpecVersion = newest + 1
		d.spec = &store.Spec{ServiceID: next.ID, Number: next.SpecVersion, Template: next.Spec.TaskTemplate}
		for _, s := range c.specs {
			if s.Number == c.service.SpecVersion && registries.Same(s.Template, d.spec.Template) {
				d.spec.RegistryAuth = s.RegistryAuth
			}
		}
	}
	d.service = &next
	c.setStatus(d, swarm.UpdateStateRollbackStarted, message, func(s *swarm.UpdateStatus) {
		s.StartedAt, s.CompletedAt = &c.now, nil
	})
}
