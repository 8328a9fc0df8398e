package services

import (
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// This file decides which task is the primary of a service, and what that means for updates.

// choosePrimary stores who is the primary, and reports whether that changes anything. It drops the claims of tasks that nobody checks, so
// that a node which returns has to claim again.
func choosePrimary(s snapshot, d *decision) bool {
	used, old := primary.Used(s.service), s.service.Primary
	if !used && old.Since.IsZero() {
		return false
	}
	for _, t := range s.tasks {
		if t.Claim.Passes && !tasklife.Ended(t) && (!used || !primary.MayClaim(s.view, s.service, t)) {
			next := *t
			next.Claim = protocol.PrimaryCheck{}
			d.update(&next)
		}
	}
	next := *s.service
	next.Primary = store.Primary{Since: s.now}
	if all := primary.Claimants(s.view, s.service); !used {
		next.Primary = store.Primary{}
	} else if len(all) > 0 {
		next.Primary.Task, next.Primary.Name = all[0].ID, tasklife.Name(s.view, all[0])
	}
	if next.Primary.Task != old.Task || used == old.Since.IsZero() {
		d.service = &next
	}
	return d.service != nil || len(d.steps) > 0
}

// hasPrimary reports whether the primary of the service runs in a slot.
func (c *cycle) hasPrimary(s *slot) bool {
	return slices.ContainsFunc(s.wanted, func(t *store.Task) bool { return t.ID == c.service.Primary.Task })
}

// primaryLast narrows the update of a service with a primary to one task at a time. A running task is replaced only while all new ones are
// healthy, and the primary after all others.
func (u *updater) primaryLast(r rollout, slots []*slot, d *decision) rollout {
	if !primary.Used(u.service) || u.withoutPrimaryFor(primary.MaxElection, d) { // the update may be the repair
		return r
	}
	unwell := slices.ContainsFunc(slots, func(s *slot) bool {
		if s.running {
			return s.incumbent != nil && !primary.Checked(u.service, s.incumbent)
		}
		return slices.ContainsFunc(s.tasks, u.isCurrent) && (s.node == "" || placement.Open(u.nodes[s.node]))
	})
	others := len(r.outdated) > 1
	r.outdated = slices.DeleteFunc(r.outdated, func(s *slot) bool { return s.running && (unwell || others && u.hasPrimary(s)) })
	if r.config.Parallelism = 1; slices.ContainsFunc(r.outdated, func(s *slot) bool { return !s.running }) {
		// Members that are down may need each other to become healthy.
		r.outdated, r.config.Parallelism = slices.DeleteFunc(r.outdated, func(s *slot) bool { return s.running }), 0
	}
	return r
}

// withoutPrimaryFor reports whether the service has had no primary for some time.
func (u *updater) withoutPrimaryFor(limit time.Duration, d *decision) bool {
	end := u.service.Primary.Since.Add(limit)
	if u.service.Primary.Task == "" && end.After(u.now) {
		d.wake(end)
	}
	return u.service.Primary.Task == "" && !end.After(u.now)
}

// hasNewCheck reports whether the last change has given the service another check. That is an update, since it can fail.
func (u *updater) hasNewCheck() bool {
	s := u.service
	return primary.Used(s) && s.UpdateStatus == nil && s.PreviousSpec != nil &&
		s.PreviousSpec.Labels[label.Primary] != s.Spec.Labels[label.Primary]
}

// awaitsPrimary reports whether an update cannot complete because no task passes the present check. It fails one for which that lasts.
func (u *updater) awaitsPrimary(r rollout, d *decision) bool {
	why := primary.Lacking(u.view, u.service)
	if why == "" {
		return false
	}
	since := latest(r.started, u.service.Primary.Since)
	for _, t := range u.tasks {
		if tasklife.Wanted(t) && primary.Runs(u.view, t) {
			since = latest(since, t.Status.Timestamp)
		}
	}
	if end := since.Add(2 * primary.MaxElection); end.After(u.now) {
		d.wake(end)
	} else {
		u.status.stopUpdate(reasons.Update{}, "because "+why, r.config.FailureAction)
	}
	return true
}
