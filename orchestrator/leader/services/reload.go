package services

import (
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// With label.Reload, an update that changes only the data of secrets and configs moves each running task to the new version. The task
// then counts as the new task of its slot, so that the settings of the update apply. A task that cannot be reloaded is replaced.

// reloaded returns the task of a slot as it begins to reload, or nil if it has to be replaced.
func (u *updater) reloaded(s *slot) *store.Task {
	t, signal, to := s.incumbent, u.service.Spec.Labels[label.Reload], u.service.SpecVersion
	if signal == "" || t == nil || s.moving || len(s.wanted) != 1 || tasklife.In(t, tasklife.Stranded|tasklife.GivenUp) || !u.sameBase(t.SpecVersion, to) {
		return nil
	}
	if u.nodes[t.NodeID] == nil || order.Once(&u.service.Spec) {
		return nil
	}
	next := *t
	next.SpecVersion, next.Restarts, next.RestartedAt = to, 0, nil
	next.Reload = &store.Reload{Number: 1, Signal: signal, Began: u.now, From: t.SpecVersion, To: to, Pending: true}
	if last := t.Reload; last != nil {
		if last.To == to { // it has failed; a successor either works or shows the reason
			return nil
		}
		next.Reload.Number = last.Number + 1
	}
	return &next
}

// sameBase reports whether two versions differ only in their files.
func (u *updater) sameBase(a, b uint64) bool {
	base := func(number uint64) uint64 {
		if i := slices.IndexFunc(u.specs, func(s *store.Spec) bool { return s.Number == number }); i >= 0 {
			return u.specs[i].BaseNumber()
		}
		return number
	}
	return base(a) == base(b)
}

// reloading reports whether a task of the slot has yet to get its new files.
func (s *slot) reloading() bool { return slices.ContainsFunc(s.wanted, (*store.Task).Reloading) }

// reloadedIn reports whether a task has come to its version by a reload of this update.
func reloadedIn(t *store.Task, r rollout) bool {
	return t.Reload != nil && t.Reload.To == t.SpecVersion && (t.Reloading() || !t.Reload.Began.Before(r.started))
}
