package order

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Parts of the update status of a service that is held. meshctl reads them, so they must not change.
const (
	// Waiting begins the message until the hold ends or fails.
	Waiting = "waiting for "
	// WaitingForService is followed by the name of a dependency and a space, and by Missing if there is no such service.
	WaitingForService = Waiting + "service "
	// Missing ends the message if the dependency does not exist.
	Missing = "to be created"
	// Skipped is the message of a service that runs once and was rolled back.
	Skipped = "rollback completed; the service does not run again"
)

// Waits reports whether the leader works on the hold of a service. Other holds last until the next change of the service: they have
// failed, were Skipped, or the service has no replicas.
func Waits(s *store.Service) bool {
	return s.Hold != nil && s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStateUpdating
}

// Hold sets the hold of next, which is about to replace old. old is nil for a new service. Hold refuses cycles.
//
// A version that was held has never run, so it does not become the previous spec. A rollback therefore needs no hooks.
func Hold(v *store.View, old, next *store.Service, rollback bool, now time.Time) error {
	old = cmp.Or(old, &store.Service{})
	if old.Hold != nil {
		next.PreviousSpec = old.PreviousSpec
		if old.Hold.Failed && old.PreviousSpec != nil && stopped.Is(&old.Spec) { // the version that served until the stop comes back
			next.PreviousSpec = copyOf(old.PreviousSpec)
			next.PreviousSpec.Mode = next.Spec.Mode
		}
	}
	next.Hold = nil
	opened, same := openedAt(v, next.Stack()), next.SpecVersion == old.SpecVersion
	switch {
	case rollback && Once(&next.Spec): // an old migration must not run against a newer schema
		next.Hold = &store.Hold{Since: now}
		next.SetUpdate(reasons.Update{Skipped: true},
			swarm.UpdateStatus{State: swarm.UpdateStateRollbackCompleted, Message: Skipped, StartedAt: &now, CompletedAt: &now})
	case old.Hold != nil && next.SpecVersion == old.Hold.Serving:
		next.PreviousSpec = nil
	case same && old.Hold != nil && old.Hold.Serving != 0 && opened.IsZero() && !reflect.DeepEqual(old.Spec.Mode, next.Spec.Mode):
		scale(old, next)
	case rollback && (!same || old.Hold == nil), !requested(&next.Spec):
	case !same, old.Hold != nil, runsAgain(v, next):
		next.Hold, next.UpdateStatus = newHold(old, next, cmp.Or(opened, now)), nil
		if !scaledToZero(next) {
			next.SetUpdate(reasons.Update{Held: true},
				swarm.UpdateStatus{State: swarm.UpdateStateUpdating, Message: Waiting + "the leader", StartedAt: &now})
		}
	}
	if rollback {
		return nil
	}
	return refuseCycle(v, next, opened)
}

// scale applies a new number of replicas to the version that serves, and leaves the hold as it is.
func scale(old, next *store.Service) {
	next.Hold, next.UpdateStatus, next.PreviousSpec = old.Hold, old.UpdateStatus, copyOf(old.PreviousSpec)
	next.PreviousSpec.Mode = next.Spec.Mode
}

// newHold returns the hold of next. No hook that has succeeded or is running for the same version is started again.
func newHold(old, next *store.Service, since time.Time) *store.Hold {
	h := &store.Hold{Serving: old.SpecVersion, Since: since}
	switch {
	case Once(&next.Spec), startsRun(old, next), scaledToZero(next):
		h.Serving = 0
	case old.Hold != nil:
		h.Serving = old.Hold.Serving
	}
	switch {
	case next.SpecVersion != old.SpecVersion:
	case old.Hold == nil:
		h.Done = len(Hooks(next))
	default:
		h.Done, h.Task = old.Hold.Done, old.Hold.Task
	}
	return h
}

// runsAgain reports whether a change starts tasks although it keeps the version: those of a job, or those that run once and have failed.
func runsAgain(v *store.View, s *store.Service) bool {
	return tasklife.IsJob(s.Spec.Mode) && s.Spec.Labels[label.Schedule] == "" || Once(&s.Spec) && len(FailedRuns(s, v.TasksOfService(s.ID))) > 0
}

// FailedRuns returns those tasks of a service's current version that have failed or were lost, and are not being removed.
func FailedRuns(s *store.Service, tasks []*store.Task) []*store.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t *store.Task) bool {
		failed := tasklife.Failed(t) || !tasklife.Wanted(t) && t.Status.State != swarm.TaskStateComplete
		return t.SpecVersion != s.SpecVersion || !failed || t.DesiredState == swarm.TaskStateRemove
	})
}

// startsRun reports whether a change starts a run of a job.
func startsRun(old, next *store.Service) bool {
	return !reflect.DeepEqual(old.JobStatus, next.JobStatus)
}

func scaledToZero(s *store.Service) bool {
	r := s.Spec.Mode.Replicated
	return r != nil && r.Replicas != nil && *r.Replicas == 0
}

// openedAt returns when the open deploy of a stack began, or zero if there is none.
func openedAt(v *store.View, stack string) time.Time {
	for _, d := range slices.Backward(v.DeploysOf(stack)) {
		if d.Open {
			return d.CreatedAt
		}
	}
	return time.Time{}
}
