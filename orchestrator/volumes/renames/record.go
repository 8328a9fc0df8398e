package renames

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// Record notes whose data a deploy gives to next, which is about to replace old. old is nil for a new service.
//
// Clients send a stack in any order. So next succeeds the services that have not arrived yet, until they do. A stack from the history has
// no file: set restored, and call Restored at the end.
func Record(tx *store.Tx, old, next *store.Service, restored bool) error {
	gained, deploy := gainedBy(old, next), openDeploy(tx.View, next.Stack())
	if deploy == "" {
		return RefuseComeback(tx.View, old, next)
	}
	next.SentIn = deploy
	next.Succeeds = slices.DeleteFunc(slices.Clone(next.Succeeds), func(id string) bool { return tx.Service(id) == nil })
	for _, o := range mayShare(tx.View, writtenBy(next, &next.Spec.TaskTemplate)) {
		switch {
		case o.ID == next.ID, o.Stack() != next.Stack() && !duplicates(o, next):
		case !restored && o.SentIn == deploy && len(shared(next, o)) > 0:
			next.Succeeds = slices.DeleteFunc(next.Succeeds, func(id string) bool { return id == o.ID })
			forget(tx, o, func(id string) bool { return id == next.ID })
		case len(gained) == 0, slices.Contains(o.Succeeds, next.ID), slices.Contains(next.Succeeds, o.ID):
		case slices.ContainsFunc(templatesOf(tx.View, o, true), func(t *swarm.TaskSpec) bool { return len(common(gained, dataOf(o, t))) > 0 }),
			alike(o, next) && len(common(gained, shared(next, o))) > 0:
			next.Succeeds = append(next.Succeeds, o.ID)
		}
	}
	return nil
}

// gainedBy returns the data that a service begins to write to with a change.
func gainedBy(old, next *store.Service) []data {
	if old == nil || idle(old) && !idle(next) {
		return wanted(next)
	}
	had := wanted(old)
	return slices.DeleteFunc(wanted(next), func(d data) bool { return slices.Contains(had, d) })
}

func idle(s *store.Service) bool {
	r := s.Spec.Mode.Replicated
	return r != nil && r.Replicas != nil && *r.Replicas == 0
}

// RefuseComeback returns an error if a change outside a deploy starts a service beside itself under another name. A file may once have had
// both, one without replicas.
func RefuseComeback(v *store.View, old, s *store.Service) error {
	gained := gainedBy(old, s)
	if s.Stack() == "" || len(gained) == 0 || idle(s) {
		return nil
	}
	for _, o := range mayShare(v, gained) {
		if o.Stack() != s.Stack() || o.SentIn == s.SentIn || idle(o) || !alike(o, s) || slices.Contains(o.Succeeds, s.ID) {
			continue
		}
		if what := contested(v, common(gained, shared(s, o)), &s.Spec.TaskTemplate, &o.Spec.TaskTemplate); what != "" {
			return errdefs.ErrConflict.WithMessage(fmt.Sprintf("services %s and %s would both write to %s: remove the one that has left the stack file; %s",
				s.Spec.Name, o.Spec.Name, what, adviceToShare))
		}
	}
	return nil
}

// Restored lets the services of a stack share data as they did in the deploy to which it has returned. Those that are alike still wait,
// because earlier versions of meshd recorded a renamed service under both names.
func Restored(tx *store.Tx, stack []*store.Service) {
	for _, s := range stack {
		forget(tx, s, func(id string) bool {
			o := tx.Service(id)
			return o != nil && o.Stack() == s.Stack() && !alike(o, s) && len(shared(s, o)) > 0
		})
	}
}

// WithoutRivals returns the services of a stack that a deploy records. It has only one of two that must not run together.
func WithoutRivals(v *store.View, d *store.Deploy, stack []*store.Service) []*store.Service {
	omitted := map[string]bool{}
	for _, s := range stack {
		for _, c := range Conflicts(v, s) {
			if s.SentIn == d.ID && !d.Incomplete {
				omitted[c.Former.ID] = true
			} else if c.Former.Stack() == d.Stack {
				omitted[s.ID] = true
			}
		}
	}
	return slices.DeleteFunc(stack, func(s *store.Service) bool { return omitted[s.ID] })
}

// forget removes the matching services from those that s succeeds.
func forget(tx *store.Tx, s *store.Service, match func(id string) bool) {
	if slices.ContainsFunc(s.Succeeds, match) {
		next := *s
		next.Succeeds = slices.DeleteFunc(slices.Clone(s.Succeeds), match)
		tx.Update(&next)
	}
}

// openDeploy returns the ID of the newest open deploy of a stack, or "" if there is none.
func openDeploy(v *store.View, stack string) string {
	for _, d := range slices.Backward(v.DeploysOf(stack)) {
		if d.Open {
			return d.ID
		}
	}
	return ""
}
