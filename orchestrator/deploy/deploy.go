// Package deploy writes new and changed services to the store, together with the versions of their task templates and
// the runs of jobs. [Change.Create] and [Change.Update] work inside the caller's transaction. Package services then
// creates and replaces the tasks.
package deploy

import (
	"maps"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// Change is what a service should become. It can be applied again if a transaction is repeated.
type Change struct {
	// Spec must be valid and normalized.
	Spec swarm.ServiceSpec
	// Rollback makes Update use the service's previous spec instead of Spec.
	Rollback bool
	// Restore says that Spec is from the history of its stack. It names its image, secrets and configs exactly.
	Restore bool
	// Alone says that an update does not come from a stack file, even if its stack is being deployed.
	Alone bool
	// ByHand says that the number of replicas applies even if the service follows its load.
	ByHand bool
	// Auth holds registry credentials. If it is empty, Update keeps those of the current spec, or with PreviousAuth those of the previous one.
	// They never pass to another registry.
	Auth         string
	PreviousAuth bool
}

// Admit checks a spec against the other objects of the swarm, and resolves its references. It may replace the spec's lists and maps, but
// not modify them. old is nil for a new service. The caller supplies it, because the control plane does not know the rules for HTTP routes.
type Admit func(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error

// Create stores a new service and the first version of its task template.
func (ch Change) Create(tx *store.Tx, id string, admit Admit, now time.Time) error {
	if tx.ServiceByName(ch.Spec.Name) != nil {
		return errdefs.ErrAlreadyExists.WithMessage("name conflicts with an existing object: service " + ch.Spec.Name + " already exists")
	}
	s := &store.Service{Service: swarm.Service{ID: id, Spec: elastic.Resized(ch.Spec, elastic.Replicas(&ch.Spec))}, SpecVersion: 1}
	if err := admit(tx.View, &s.Spec, nil); err != nil {
		return err
	}
	var err error
	if s.FileChanges, err = chooseVersions(tx.View, &s.Spec, nil, ch.Restore); err != nil {
		return err
	}
	if err := updateJob(s, nil, now); err != nil {
		return err
	}
	if err := order.Hold(tx.View, nil, s, ch.Restore, now); err != nil {
		return err
	}
	if err := renames.Record(tx, nil, s, ch.Restore); err != nil {
		return err
	}
	s.Data = volumes.DataOf(tx.View, s)
	tx.Create(s)
	tx.Create(&store.Spec{ServiceID: id, Number: 1, Template: s.Spec.TaskTemplate, RegistryAuth: ch.Auth})
	return nil
}

// Update stores the service with its new and its previous spec, and a new version of the task template if necessary.
func (ch Change) Update(tx *store.Tx, old *store.Service, admit Admit, now time.Time) error {
	want := ch.Spec
	next := *old
	next.UpdateStatus = nil
	if old.Sleep != nil { // also if nothing changes, because clients wait for running tasks
		next.Sleep, next.WokenBy = nil, "an update"
	}
	if ch.Rollback {
		if old.PreviousSpec == nil {
			return errdefs.ErrInvalidArgument.WithMessage("service " + old.ID + " does not have a previous spec: " + old.Spec.Name +
				" was never updated, or was rolled back automatically; deploy the version that you want")
		}
		if want = *old.PreviousSpec; stopped.Is(&want) {
			want.Labels = maps.Clone(want.Labels)
			stopped.Clear(&want)
		}
		if !tasklife.IsJob(want.Mode) { // a job starts a new run instead of a rolling update
			next.UpdateStatus = &swarm.UpdateStatus{
				State: swarm.UpdateStateRollbackStarted, StartedAt: &now, Message: "manually requested rollback",
			}
		}
	}
	switch {
	case want.Name != old.Spec.Name:
		return errdefs.ErrNotImplemented.WithMessage("renaming services is not supported")
	case ModeName(want.Mode) != ModeName(old.Spec.Mode):
		return errdefs.ErrNotImplemented.WithMessage("service mode change is not allowed")
	}
	if err := ch.keepReplicas(&want, &next); err != nil {
		return err
	}
	if err := admit(tx.View, &want, old); err != nil {
		return err
	}
	var err error
	if next.FileChanges, err = chooseVersions(tx.View, &want, old, ch.Restore || ch.Rollback); err != nil {
		return err
	}
	keepPlatforms(&want.TaskTemplate, old.Spec.TaskTemplate)
	want.TaskTemplate = keepUnlimitedAttempts(want.TaskTemplate, old.Spec.TaskTemplate)
	previous := old.Spec
	next.Spec, next.PreviousSpec = want, &previous
	if u := old.UpdateStatus; u != nil && u.CompletedAt == nil && equalJSON(want, old.Spec) {
		next.PreviousSpec = old.PreviousSpec // a repeated deploy must not make the unfinished version the one to roll back to
		if u.State == swarm.UpdateStatePaused && old.Why().FailedRequests && !ch.Rollback && !ch.Restore {
			next.UpdateStatus = u // its tasks run, so it would pass now
		}
	} else if !ch.Rollback && replacesFailure(old, &want) {
		next.PreviousSpec = old.PreviousSpec
	}
	if err := updateJob(&next, old, now); err != nil {
		return err
	}
	if ch.Alone {
		err = renames.RefuseComeback(tx.View, old, &next)
	} else {
		err = renames.Record(tx, old, &next, ch.Restore)
	}
	if err != nil {
		return err
	}
	next.Data = volumes.DataOf(tx.View, &next)
	tx.Update(&next) // before its new Spec, so that a concurrent update causes ErrSequence and not ErrExists
	ch.applyTemplate(tx, old, &next)
	return order.Hold(tx.View, old, &next, ch.Rollback || ch.Restore, now)
}

// ModeName returns the name of a service's mode, such as "replicated".
func ModeName(m swarm.ServiceMode) string {
	switch {
	case m.Global != nil:
		return "global"
	case m.ReplicatedJob != nil:
		return "replicated-job"
	case m.GlobalJob != nil:
		return "global-job"
	}
	return "replicated"
}
