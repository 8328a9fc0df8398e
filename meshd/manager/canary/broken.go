package canary

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// A version without a health check may fail requests while it starts. It is broken after provenAfter if old tasks show that it is the
	// cause, and otherwise after likelyAfter.
	provenAfter, likelyAfter = 10 * time.Second, 30 * time.Second
	// likelyWithData replaces likelyAfter if the database that the version may need has just been replaced, too.
	likelyWithData = 5 * time.Minute
	// few requests say nothing about a version.
	few = 5
	// A version works if it fails less than this share.
	workingShare = 0.25
)

func (c count) mostlyFailed() bool { return 2*c.failed > c.total }

// latest counts the last requests of each version.
func latest(requests []request) (v versions) {
	for i, r := range slices.Backward(requests) {
		if r.updated && v.updated.total < enough || !r.updated && v.old.total < enough {
			v.add(requests[i : i+1])
		}
	}
	return v
}

// checkBroken adds to a verdict whether the new version fails most requests, where the old one did not. Unless the two have run side by
// side, it must have done so from its start, which rules out most outages.
func (c *comparison) checkBroken(v *services.Verdict, before count) {
	first := slices.IndexFunc(c.open, func(r request) bool { return r.updated }) // earlier clients may be gone
	_, others := split(c.open[max(first, 0):], worstClient(c.open))
	now, theirs := latest(c.open), latest(others)
	common := theirs.updated.mostlyFailed() || theirs.updated.total == 0 && theirs.old.total < few
	v.Failing = now.updated.mostlyFailed() && (v.Failed || c.first.updated.share() >= workingShare) &&
		common && before.total >= few && max(before.share(), now.old.share()) < workingShare
	if !v.Failing {
		c.failingSince = 0
		return
	}
	c.failingSince = cmp.Or(c.failingSince, c.lastFailure)
	lasted := c.lastFailure - c.failingSince
	v.Broken = now.updated.failed >= few && (lasted >= c.timeout() || v.Failed && lasted >= provenAfter)
	if v.Broken && v.Worse == "" {
		v.Worse = fmt.Sprintf("new tasks failed %v requests, old tasks %v in their last minutes%s", now.updated, before, c.failingPaths())
	}
}

// timeout returns how long a version may fail before it is broken, unless old tasks show that it is the cause.
func (c *comparison) timeout() time.Duration {
	if c.withData {
		return likelyWithData
	}
	return likelyAfter
}

// replacesData reports whether another service of the stack, with data and another image, has been replaced around the start of an update.
func replacesData(v *store.View, s *store.Service) bool {
	image := func(s *store.Service) string {
		return cmp.Or(s.Spec.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{}).Image
	}
	return s.Stack() != "" && slices.ContainsFunc(v.Services(), func(o *store.Service) bool {
		u := o.UpdateStatus
		replaced := u != nil && u.StartedAt != nil && s.UpdateStatus.StartedAt.Sub(*u.StartedAt) < likelyWithData
		return replaced && o.Stack() == s.Stack() && image(o) != image(s) && len(volumes.Writable(volumes.WithKept(o, &o.Spec.TaskTemplate))) > 0
	})
}
