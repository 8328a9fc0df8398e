package pinning

import (
	"context"
	"net/http"
	"net/url"
	"regexp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
)

// goClient matches the user agents of Docker's command and its client for Go. They look up a digest unless their user has turned that off.
var goClient = regexp.MustCompile(`^(Docker-Client|moby-client|Go-http-client)/`)

// Admit is Prepare for the spec in a request. old is the stored one, or nil. It first makes the lookup for a client that never does, such
// as a panel.
func (p *Pinner) Admit(r *http.Request, c member.Control, s, old *swarm.ServiceSpec) ([]string, error) {
	if !goClient.MatchString(r.UserAgent()) && !access.UserOf(r.Context()).Restricted() {
		if old != nil && !renew(c, &s.TaskTemplate, &old.TaskTemplate) {
			return nil, nil
		}
		p.resolve(r, c, s)
	}
	return p.Prepare(r.Context(), c, s)
}

// resolve adds the digest to a spec if only the cluster has the image. Otherwise no other node could get it.
func (p *Pinner) resolve(r *http.Request, c member.Control, s *swarm.ServiceSpec) {
	ctx := r.Context()
	n := sources.Parse(sources.ImageOf(&s.TaskTemplate))
	if n.Tag == "" || n.Digest != "" || !p.mayBeLocal(ctx, c, n) {
		return
	}
	failed := p.askRegistry(r, n)
	if failed == nil {
		return
	}
	ch := p.chooseLocal(ctx, c, n, failed)
	if ch.local == nil {
		return
	}
	n.Digest = ch.local.Digest
	p.remember(ctx, n, ch)
	s.TaskTemplate.ContainerSpec.Image = n.Tagged() + "@" + n.Digest
	deploy.AddPlatforms(&s.TaskTemplate, sources.Platforms(ch.local))
}

// renew reports whether an update asks for the newest image of its tag, which scaling must not. It then removes what meshd has added
// for the former local image. Platforms that a client has sent stay as they are.
func renew(c member.Control, next, old *swarm.TaskSpec) bool {
	same := sources.ImageOf(next) == sources.ImageOf(old)
	if same && next.ForceUpdate == old.ForceUpdate {
		return false
	}
	former := sources.Parse(sources.ImageOf(old))
	var local *store.Image
	c.Store().View(func(v *store.View) { local = v.Image(former.Key()) })
	if local == nil || former.Tag == "" {
		return true
	}
	if same {
		next.ContainerSpec.Image = former.Tagged()
	}
	*next = deploy.AsSent(*next)
	return true
}

// mayBeLocal spares the usual images the wait for their registry.
func (p *Pinner) mayBeLocal(ctx context.Context, c member.Control, n sources.Name) (pinned bool) {
	if own, err := p.inspect(ctx, n.Tagged()); err == nil {
		if pulled, _ := own.fromRegistry(n.Repository); !pulled {
			return true
		}
	}
	c.Store().View(func(v *store.View) { pinned = latest(v, n) != nil })
	return pinned
}

// askRegistry looks a tag up with the login in a client's request. It returns nil if the registry has it.
func (p *Pinner) askRegistry(r *http.Request, n sources.Name) *engine.FailedLookup {
	if p.Offline {
		return &engine.FailedLookup{Reason: "meshd runs with --prefer-offline-images"}
	}
	defer p.engine.ForgetLookup(n.Tagged()) // the client has not asked, and needs no warning
	ask := wire.WithBody(r.Clone(r.Context()), nil)
	ask.Method, ask.URL = http.MethodGet, &url.URL{Path: "/distribution/" + n.Tagged() + "/json"}
	ask.SetPathValue("id", n.Tagged())
	return p.engine.LookupRenewing(engine.Vetted(ask), p.Credentials.Get).Failed
}
