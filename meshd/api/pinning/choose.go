package pinning

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// chooseRegistry returns the choice for a tag that its registry has. It warns if the user may have meant another image.
func (p *Pinner) chooseRegistry(ctx context.Context, c member.Control, n sources.Name) (ch choice) {
	same, pulled := false, true
	if own, err := p.inspect(ctx, n.Tagged()); err == nil {
		same = own.hasDigest(n.Digest)
		pulled, _ = own.fromRegistry(n.Repository)
	}
	c.Store().View(func(v *store.View) {
		ch.published = v.Image(n.Key()) != nil
		last := latest(v, n)
		if !same && (!pulled || last != nil && last.Digest != n.Digest && FromRegistry(v, n) == nil) {
			ch.note = fmt.Sprintf("uses the registry's image %s (%.19s), not the local one of that name; to deploy that, push it or give it a name that no registry has",
				n.Tagged(), n.Digest)
		}
	})
	return ch
}

// chooseLocal returns the choice for a tag whose lookup has failed. failed is nil if the user has forbidden to ask the registry.
func (p *Pinner) chooseLocal(ctx context.Context, c member.Control, n sources.Name, failed *engine.FailedLookup) (ch choice) {
	own, err := p.inspect(ctx, n.Tagged())
	if err == nil || fault.Of(err).Status == http.StatusNotFound {
		err = member.Barrier(ctx, c) // another manager may just have pinned the tag
	}
	if err == nil && own != nil {
		err = p.findTwin(ctx, c.Store(), n, own)
	}
	if err != nil {
		return choice{note: fmt.Sprintf("is not pinned to a local image %s: %v", n.Tagged(), err)}
	}
	self := p.node.Status().NodeID
	c.Store().View(func(v *store.View) { ch = choose(v, n, own, self, failed) })
	return ch
}

// choose decides between this manager's image, which may be nil, the one that was last pinned under the tag, and none.
func choose(v *store.View, n sources.Name, own *ownImage, self string, failed *engine.FailedLookup) choice {
	last := latest(v, n)
	if own == nil && last == nil {
		return choice{}
	}
	if mayDowngrade(v, n, own, last, failed) {
		return choice{note: "is not pinned to the local image " + n.Tagged() +
			`: the registry may have a newer one; to deploy it all the same, first run "meshctl image push --cluster ` + n.Tagged() + `"`}
	}
	var o *store.Image
	origin, instead := self, ""
	if own != nil && (last == nil || replaces(v, own, last, last.Tags[n.Tag].NodeID == self)) {
		o = own.record(v, n, self)
	} else {
		kept := *last
		kept.Holders = nil
		o, origin = &kept, last.Tags[n.Tag].NodeID
		if own != nil {
			instead = fmt.Sprintf("; the one on %s is not newer", hostname(v, self))
		}
	}
	return choice{local: o, note: fmt.Sprintf("uses the local image %s (%.19s) from %s%s%s",
		n.Tagged(), o.Digest, hostname(v, origin), explain(n, own, failed), instead)}
}

// mayDowngrade reports whether there are signs that the registry has a tag, although it does not say so now. own or last must be set.
func mayDowngrade(v *store.View, n sources.Name, own *ownImage, last *store.Image, failed *engine.FailedLookup) bool {
	if failed != nil && registries.Missing(failed.Reason) {
		return false
	}
	if s := FromRegistry(v, n); s != nil {
		return last == nil || last.Tags[n.Tag].At.Before(s.UpdatedAt)
	}
	return failed != nil && last == nil && (own.mayBeStale(n.Repository) || !failed.Rejected && runsUnpinned(v, n))
}

// replaces reports whether this manager's image takes the tag from the last pinned one. What is left of an earlier build must not undo a
// deploy through another manager.
func replaces(v *store.View, own *ownImage, last *store.Image, pinnedHere bool) bool {
	return pinnedHere || own.ID == last.Digest || own.built().After(last.Built) ||
		own.built().Equal(last.Built) && v.Image(last.Repository+"@"+own.ID) == nil // reproducible builds all have the same time
}

// explain returns why the registry's image is not used. Docker Hub is asked about every name without a host, so a missing connection to
// it is not worth a mention, unless the image may have come from there.
func explain(n sources.Name, own *ownImage, failed *engine.FailedLookup) string {
	switch {
	case failed == nil:
		return ", because it must not be pulled"
	case registries.Missing(failed.Reason):
		return ", because the registry does not have it"
	case failed.Rejected:
		return ", because the registry does not have it or denies access"
	case registries.Of(n.Repository) == "docker.io" && strings.Contains(failed.Reason, "dial tcp") && (own == nil || own.neverPulled(n.Repository)):
		return ""
	}
	return ", because the lookup in the registry failed: " + failed.Reason
}

func hostname(v *store.View, id string) string {
	if n := v.Node(id); n != nil {
		return n.Hostname()
	}
	return "a former manager"
}

// pinnedByTag finds the services that name a tag with a digest.
var pinnedByTag = store.IndexServices("pinned tag", func(s *store.Service) []string {
	if image := sources.ImageOf(&s.Spec.TaskTemplate); strings.Contains(image, "@") {
		if n := sources.Parse(image); n.Digest != "" {
			return []string{n.Tagged()}
		}
	}
	return nil
})

// FromRegistry returns the last updated service that has a registry's digest for a tag, or nil if there is none.
func FromRegistry(v *store.View, n sources.Name) (last *store.Service) {
	local := map[string]bool{} // by image, which many services share
	for _, s := range pinnedByTag.Find(v, n.Tagged()) {
		image := sources.ImageOf(&s.Spec.TaskTemplate)
		if _, known := local[image]; !known {
			local[image] = v.Image(sources.Parse(image).Key()) != nil
		}
		if !local[image] && (last == nil || s.UpdatedAt.After(last.UpdatedAt)) {
			last = s
		}
	}
	return last
}

// runsUnpinned reports whether a task runs a tag without a digest, and has not warned of a failed pull.
func runsUnpinned(v *store.View, n sources.Name) bool {
	return slices.ContainsFunc(v.Services(), func(s *store.Service) bool {
		return sources.Parse(sources.ImageOf(&s.Spec.TaskTemplate)) == n && slices.ContainsFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
			return t.Status.State == swarm.TaskStateRunning && !t.Why().Has(reasons.LocalImage)
		})
	})
}
