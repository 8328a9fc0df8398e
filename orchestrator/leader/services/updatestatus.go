package services

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// defaultMonitor is how long an update monitors a new task if the service does not say.
const defaultMonitor = 5 * time.Second

// isNewUpdate reports whether no update to the current version was started yet.
func (c *cycle) isNewUpdate() bool {
	s := c.service.UpdateStatus
	return s == nil || c.service.UpdateVersion != c.service.SpecVersion ||
		s.State == swarm.UpdateStateCompleted || s.State == swarm.UpdateStateRollbackCompleted
}

// updateStatus returns the update status of the service after the changes in d.
func (c *cycle) updateStatus(d *decision) *swarm.UpdateStatus {
	if d.service != nil {
		return d.service.UpdateStatus
	}
	return c.service.UpdateStatus
}

// setStatus adds a new update status to the changes in d.
func (c *cycle) setStatus(d *decision, state swarm.UpdateState, message string, change func(*swarm.UpdateStatus)) {
	if d.service == nil {
		next := *c.service
		d.service = &next
	}
	status := swarm.UpdateStatus{StartedAt: &c.now}
	if old := d.service.UpdateStatus; old != nil {
		status = *old
	}
	status.State, status.Message = state, message
	if change != nil {
		change(&status)
	}
	d.service.UpdateStatus = &status
	d.service.UpdateVersion = d.service.SpecVersion
}

func (c *cycle) startUpdate(d *decision) {
	start := func(s *swarm.UpdateStatus) { s.StartedAt, s.CompletedAt = &c.now, nil }
	if s := c.service.UpdateStatus; s != nil && s.State == swarm.UpdateStateRollbackStarted {
		c.setStatus(d, s.State, s.Message, start) // the user asked for a rollback
		return
	}
	c.setStatus(d, swarm.UpdateStateUpdating, "update in progress"+c.orderNote(), start)
}

func inProgress(s swarm.UpdateState) bool {
	return s == swarm.UpdateStateUpdating || s == swarm.UpdateStateRollbackStarted
}

func (c *cycle) paused() bool { return Paused(c.service) }

// Paused reports whether a failure has stopped the update or the rollback of a service.
func Paused(service *store.Service) bool {
	s := service.UpdateStatus
	return s != nil && (s.State == swarm.UpdateStatePaused || s.State == swarm.UpdateStateRollbackPaused)
}

// startsFirst reports whether the order of the running rollback, or else of updates, is start-first.
func (c *cycle) startsFirst() bool {
	state := swarm.UpdateStateUpdating
	if s := c.service.UpdateStatus; s != nil {
		state = s.State
	}
	return updateConfig(c.service, state).Order == swarm.UpdateOrderStartFirst
}

// updateConfig returns the configuration of an update, or of a rollback, with defaults
// filled in.
func updateConfig(svc *store.Service, state swarm.UpdateState) swarm.UpdateConfig {
	out := swarm.UpdateConfig{Parallelism: 1}
	given := svc.Spec.UpdateConfig
	if state == swarm.UpdateStateRollbackStarted {
		given = svc.Spec.RollbackConfig
	}
	if given != nil {
		out = *given
	}
	if out.Monitor == 0 {
		out.Monitor = defaultMonitor
	}
	if out.FailureAction == "" {
		out.FailureAction = swarm.UpdateFailureActionPause
	}
	if out.Order == "" || Exclusive(&svc.Spec) != "" {
		out.Order = swarm.UpdateOrderStopFirst
	}
	return out
}

// orderNote returns the part of the status message that explains why the update does not
// use the requested order, or "" if it does.
func (c *cycle) orderNote() string {
	u, why := c.service.Spec.UpdateConfig, Exclusive(&c.service.Spec)
	if u == nil || u.Order != swarm.UpdateOrderStartFirst || why == "" {
		return ""
	}
	return " (stop-first: " + why + ")"
}
