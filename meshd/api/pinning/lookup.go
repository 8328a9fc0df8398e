package pinning

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/catalog"
	"github.com/meshd/meshd/orchestrator/registries"
	"github.com/meshd/meshd/orchestrator/store"
)

// choiceMemory is how long a choice waits for its service. A client may look up all images of a stack first.
const choiceMemory = time.Hour

// choice is the result of a lookup.
type choice struct {
	// local is what to add to the store, if no registry has the image. published is set if a stored image is in a registry now.
	local     *store.Image
	published bool
	// note continues a sentence that begins with the service.
	note string
	// waiting counts the lookups whose service has not arrived.
	waiting int
	at      time.Time
}

// Routes returns the route of lookups.
func (p *Pinner) Routes() []wire.Route {
	return []wire.Route{wire.NewRoute(http.MethodGet, "/distribution/**/json", p.lookup)}
}

// lookup returns the digest and the platforms of an image. Clients treat an error as a warning and continue with the image's name.
func (p *Pinner) lookup(w http.ResponseWriter, r *http.Request) error {
	n := catalog.Parse(r.PathValue("id"))
	c, manager := p.node.Manager()
	if manager && n.Digest != "" {
		var o *store.Image
		c.Store().View(func(v *store.View) { o = v.Image(n.Key()) })
		if o != nil {
			return replyLocal(w, o)
		}
	}
	answer := p.engine.Lookup(r)
	switch {
	case !manager || n.Tag == "" || n.Digest != "":
	case answer.Failed == nil:
		var found struct{ Descriptor struct{ Digest string } }
		if json.Unmarshal(answer.Body, &found) == nil {
			n.Digest = found.Descriptor.Digest
			p.remember(n, p.chooseRegistry(r.Context(), c, n))
		}
	default:
		ch := p.chooseLocal(r.Context(), c, n, answer.Failed)
		if ch.local == nil {
			p.remember(n, ch)
			break
		}
		p.engine.ForgetLookup(r.PathValue("id"))
		n.Digest = ch.local.Digest
		p.remember(n, ch)
		return replyLocal(w, ch.local)
	}
	return answer.Write(w)
}

func replyLocal(w http.ResponseWriter, o *store.Image) error {
	wire.Reply(w, http.StatusOK, map[string]any{
		"Descriptor": map[string]string{"digest": o.Digest},
		"Platforms":  []map[string]string{{"os": o.Platform.OS, "architecture": o.Platform.Architecture}},
	})
	return nil
}

// chooseRegistry returns the choice for a tag that its registry has. It warns if the user may have meant another image.
func (p *Pinner) chooseRegistry(ctx context.Context, c member.Control, n catalog.Name) (ch choice) {
	own, err := p.inspect(ctx, n.Tagged())
	c.Store().View(func(v *store.View) {
		ch.published = v.Image(n.Key()) != nil
		switch last := latest(v, n); {
		case err == nil && own.hasDigest(n.Digest):
		case err == nil && !own.fromRegistry(n.Repository), last != nil && last.Digest != n.Digest && !runsFromRegistry(v, n):
			ch.note = fmt.Sprintf("uses the registry's image %s (%.19s), not the local one of that name; to deploy that, push it or give it a name that no registry has",
				n.Tagged(), n.Digest)
		}
	})
	return ch
}

// chooseLocal returns the choice for a tag whose lookup has failed.
func (p *Pinner) chooseLocal(ctx context.Context, c member.Control, n catalog.Name, failed *engine.FailedLookup) (ch choice) {
	own, err := p.inspect(ctx, n.Tagged())
	if err == nil || fault.Of(err).Status == http.StatusNotFound {
		err = member.Barrier(ctx, c) // another manager may just have pinned the tag
	}
	if err != nil {
		return choice{note: fmt.Sprintf("is not pinned to a local image %s: %v", n.Tagged(), err)}
	}
	self := p.node.Status().NodeID
	c.Store().View(func(v *store.View) { ch = choose(v, n, own, self, failed) })
	return ch
}

// choose decides between this manager's image, which may be nil, the one that was last pinned under the tag, and none.
func choose(v *store.View, n catalog.Name, own *ownImage, self string, failed *engine.FailedLookup) choice {
	last, missing := latest(v, n), registries.Missing(failed.Reason)
	// Unless the registry says that it lacks the tag, it may have a newer image than a copy that came from there.
	if own != nil && !missing && own.fromRegistry(n.Repository) && (last == nil || last.Digest != own.ID) {
		return choice{}
	}
	unused := "does not use the local image " + n.Tagged()
	switch err := supported(v, n); {
	case own == nil && last == nil:
		return choice{}
	case err != nil:
		return choice{note: fmt.Sprintf("is not pinned to the local image %s: %v", n.Tagged(), err)}
	case !missing && runsFromRegistry(v, n):
		return choice{note: unused + ", because the swarm runs that tag from a registry; to deploy it, give it another tag"}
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
	return choice{local: o, note: fmt.Sprintf("uses the local image %s (%.19s) from %s, because %s%s",
		n.Tagged(), o.Digest, hostname(v, origin), explain(failed), instead)}
}

// replaces reports whether this manager's image takes the tag from the last pinned one. What is left of an earlier build must not undo a
// deploy through another manager.
func replaces(v *store.View, own *ownImage, last *store.Image, pinnedHere bool) bool {
	return pinnedHere || own.ID == last.Digest || own.built().After(last.Built) ||
		own.built().Equal(last.Built) && v.Image(last.Repository+"@"+own.ID) == nil // reproducible builds all have the same time
}

func explain(failed *engine.FailedLookup) string {
	switch {
	case registries.Missing(failed.Reason):
		return "the registry does not have it"
	case failed.Rejected:
		return "the registry does not have it or denies access"
	}
	return "the lookup in the registry failed: " + failed.Reason
}

func hostname(v *store.View, id string) string {
	if n := v.Node(id); n != nil {
		return n.Hostname()
	}
	return "a former manager"
}

// runsFromRegistry reports whether a service has a registry's digest for a tag.
func runsFromRegistry(v *store.View, n catalog.Name) bool {
	return slices.ContainsFunc(v.Services(), func(s *store.Service) bool {
		runs := catalog.Parse(catalog.ImageOf(&s.Spec.TaskTemplate))
		return runs.Tagged() == n.Tagged() && runs.Digest != "" && v.Image(runs.Key()) == nil
	})
}

// remember keeps a choice for the service that will name n.
func (p *Pinner) remember(n catalog.Name, ch choice) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.choices, func(_ catalog.Name, old choice) bool { return time.Since(old.at) > choiceMemory })
	ch.waiting, ch.at = p.choices[n].waiting+1, time.Now()
	p.choices[n] = ch
}

// recall returns the choice that has led to n, or the zero value if there is none.
func (p *Pinner) recall(n catalog.Name) choice {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ch := p.choices[n]; time.Since(ch.at) <= choiceMemory {
		return ch
	}
	return choice{}
}

// consume records that the service of a lookup has arrived. Later changes of the service repeat no note.
func (p *Pinner) consume(n catalog.Name) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ch := p.choices[n]
	ch.waiting--
	p.choices[n] = ch
	if ch.waiting <= 0 {
		delete(p.choices, n)
	}
}
