package services

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// defaultMonitor is how long an update monitors a new task if the service does not say.
const defaultMonitor = 5 * time.Second

// statusWriter records in a decision that an update begins, fails or completes.
type statusWriter struct {
	*cycle
	d *decision
}

// isNewUpdate reports whether no update to the current version was started yet.
func (w statusWriter) isNewUpdate() bool {
	s := w.service.UpdateStatus
	return s == nil || w.service.UpdateVersion != w.service.SpecVersion ||
		s.State == swarm.UpdateStateCompleted || s.State == swarm.UpdateStateRollbackCompleted
}

// current returns the update status of the service after the changes in d.
func (w statusWriter) current() *swarm.UpdateStatus {
	return cmp.Or(w.d.service, w.service).UpdateStatus
}

// why returns the reason for the current status.
func (w statusWriter) why() reasons.Update { return cmp.Or(w.d.service, w.service).Why() }

// set adds a new update status to the changes in d.
func (w statusWriter) set(state swarm.UpdateState, why reasons.Update, message string, change func(*swarm.UpdateStatus)) {
	if w.d.service == nil {
		w.d.service = new(*w.service)
	}
	status := *cmp.Or(w.d.service.UpdateStatus, &swarm.UpdateStatus{StartedAt: &w.now})
	status.State, status.Message = state, message
	if change != nil {
		change(&status)
	}
	w.d.service.SetUpdate(why, status)
	w.d.service.UpdateVersion = w.d.service.SpecVersion
}

func (w statusWriter) startUpdate() {
	start := func(s *swarm.UpdateStatus) { s.StartedAt, s.CompletedAt = &w.now, nil }
	if s := w.service.UpdateStatus; s != nil && s.State == swarm.UpdateStateRollbackStarted {
		w.set(s.State, w.why(), s.Message, start) // the user asked for a rollback
		return
	}
	w.set(swarm.UpdateStateUpdating, reasons.Update{}, "update in progress"+w.orderNote(), start)
}

func inProgress(s swarm.UpdateState) bool {
	return s == swarm.UpdateStateUpdating || s == swarm.UpdateStateRollbackStarted
}

// Paused reports whether a failure has stopped the update or the rollback of a service.
func Paused(service *store.Service) bool {
	s := service.UpdateStatus
	return s != nil && (s.State == swarm.UpdateStatePaused || s.State == swarm.UpdateStateRollbackPaused)
}

// updateConfig returns the configuration of an update, or of a rollback, with defaults
// filled in. Order is only start-first if the service asks for that; order.go has the rest.
func updateConfig(svc *store.Service, state swarm.UpdateState) swarm.UpdateConfig {
	given := svc.Spec.UpdateConfig
	if state == swarm.UpdateStateRollbackStarted {
		given = svc.Spec.RollbackConfig
	}
	out := *cmp.Or(given, &swarm.UpdateConfig{Parallelism: 1})
	out.Monitor = cmp.Or(out.Monitor, defaultMonitor)
	out.FailureAction = cmp.Or(out.FailureAction, swarm.UpdateFailureActionPause)
	if out.Order == "" || Exclusive(volumes.SpecWithKept(svc, &svc.Spec)) != "" {
		out.Order = swarm.UpdateOrderStopFirst
	}
	return out
}

// orderNote returns the part of the status message that explains why the update does not
// use the requested order, or "" if it does.
func (w statusWriter) orderNote() string {
	u, why := w.service.Spec.UpdateConfig, Exclusive(w.withKept())
	if u == nil || u.Order != swarm.UpdateOrderStartFirst || why == "" {
		return ""
	}
	return " (stop-first: " + why + ")"
}
