package pinning

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/limits"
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

// choiceKey keeps the choices of restricted users apart.
type choiceKey struct {
	sources.Name
	credential string
}

func keyOf(ctx context.Context, n sources.Name) choiceKey {
	return choiceKey{n, access.UserOf(ctx).Credential + " " + access.UserOf(ctx).Name} // the users of a dashboard share its credential
}

// Routes returns the route of lookups.
func (p *Pinner) Routes() []wire.Route {
	return []wire.Route{wire.NewRoute(http.MethodGet, "/distribution/**/json", p.lookup, access.Deploy)}
}

// lookup returns the digest and the platforms of an image. Clients treat an error as a warning and continue with the image's name.
func (p *Pinner) lookup(w http.ResponseWriter, r *http.Request) error {
	n := sources.Parse(r.PathValue("id"))
	c, manager := member.ManagerOf(r.Context(), p.node)
	r = engine.Vetted(r)
	if u := access.UserOf(r.Context()); u.Restricted() {
		var has bool
		if manager {
			c.Store().View(func(v *store.View) { has = allow.HasRepository(v, u, n.Repository) })
		}
		if !has { // only the registry answers, to the client's own login
			return p.engine.Lookup(r).Write(w)
		}
	}
	if manager && n.Digest != "" {
		var o *store.Image
		c.Store().View(func(v *store.View) { o = v.Image(n.Key()) })
		if o = cmp.Or(o, p.recall(r.Context(), n).local); o != nil {
			return replyLocal(w, o)
		}
	}
	answer := p.engine.LookupRenewing(r, p.Credentials.Get)
	switch {
	case !manager || n.Tag == "" || n.Digest != "":
	case answer.Failed == nil:
		var found struct{ Descriptor struct{ Digest string } }
		if json.Unmarshal(answer.Body, &found) == nil {
			n.Digest = found.Descriptor.Digest
			p.remember(r.Context(), n, p.chooseRegistry(r.Context(), c, n))
		}
	default:
		ch := p.chooseLocal(r.Context(), c, n, answer.Failed)
		if ch.local == nil {
			p.remember(r.Context(), n, ch)
			break
		}
		p.engine.ForgetLookup(r.PathValue("id"))
		n.Digest = ch.local.Digest
		p.remember(r.Context(), n, ch)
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

// remember keeps a choice for the service that will name n.
func (p *Pinner) remember(ctx context.Context, n sources.Name, ch choice) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.choices, func(_ choiceKey, old choice) bool { return time.Since(old.at) > choiceMemory })
	ch.waiting, ch.at = p.choices[keyOf(ctx, n)].waiting+1, time.Now()
	p.choices[keyOf(ctx, n)] = ch
	limits.EvictOldest(p.choices, limits.Lookups, func(c choice) time.Time { return c.at })
}

// recall returns the choice that has led to n, or the zero value if there is none.
func (p *Pinner) recall(ctx context.Context, n sources.Name) choice {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ch := p.choices[keyOf(ctx, n)]; time.Since(ch.at) <= choiceMemory {
		return ch
	}
	return choice{}
}

// consume records that the service of a lookup has arrived. Later changes of the service repeat no note.
func (p *Pinner) consume(ctx context.Context, n sources.Name) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ch := p.choices[keyOf(ctx, n)]
	ch.waiting--
	p.choices[keyOf(ctx, n)] = ch
	if ch.waiting <= 0 {
		delete(p.choices, keyOf(ctx, n))
	}
}
