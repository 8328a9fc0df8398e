// Package builds lets users with the role deployer build the images of their stacks on a manager's Docker Engine. It checks their requests,
// and forwards those of admins unchanged.
//
// POST /build has all its options in the query, where they can be checked. On a connection from POST /session, the engine only calls the
// client. Only admins may use BuildKit's own API at /grpc, because meshd would have to decode it to check it.
package builds

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/store"
)

// Handlers handles the requests to the engine that a build needs.
type Handlers struct {
	Node   member.Node
	Engine *engine.Engine
}

// Routes returns the routes of all handlers except Build.
func (h Handlers) Routes() []wire.Route {
	route := func(method, pattern string, restricted member.ManagerHandler) wire.Route {
		return wire.NewRoute(method, pattern, h.byRole(h.Engine.Forward, restricted), access.Deploy)
	}
	return []wire.Route{
		route(http.MethodPost, "/session", h.session),
		route(http.MethodGet, "/images/**/json", h.image),
		route(http.MethodDelete, "/images/**", h.image),
		route(http.MethodPost, "/images/**/tag", h.tag),
	}
}

// RefuseBuildx tells deployers how to build without buildx. It hides the error of /grpc, and then looks for a container of its own.
func RefuseBuildx(r *http.Request) error {
	if access.UserOf(r.Context()).Role == access.Deployer && (r.URL.Path == "/grpc" || strings.HasPrefix(r.URL.Path, "/containers/buildx_buildkit_")) {
		return fault.New(http.StatusForbidden, `buildx needs the role admin. Set DOCKER_BUILDKIT=0 for "docker build", or use "meshctl stack deploy --build", which has BuildKit`)
	}
	return nil
}

func (h Handlers) byRole(admin wire.Handler, restricted member.ManagerHandler) wire.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if !access.UserOf(r.Context()).Restricted() {
			return admin(w, r)
		}
		return member.Streaming(h.Node, restricted)(w, r)
	}
}

// forward sends a request to the engine with another query.
func (h Handlers) forward(w http.ResponseWriter, r *http.Request, query url.Values) error {
	r = wire.WithQuery(r.Clone(r.Context()), query)
	r.Header.Set("Content-Type", "application/x-tar") // the engine would prefer a form in the body to the query
	return h.Engine.Forward(w, engine.Vetted(r))
}

// session keeps the sessions of a user, and the files that BuildKit caches for them, apart from those of others.
func (h Handlers) session(w http.ResponseWriter, r *http.Request, _ member.Control) error {
	for _, name := range []string{"X-Docker-Expose-Session-Uuid", "X-Docker-Expose-Session-Sharedkey"} {
		r.Header.Set(name, ownKey(r, r.Header.Get(name)))
	}
	r.Header.Set("Connection", "Upgrade") // the proxy drops the headers that this one names
	return h.forward(w, r, nil)
}

// ownKey returns a replacement for a key that no other user can choose.
func ownKey(r *http.Request, key string) string {
	u := access.UserOf(r.Context())
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", u.Name, u.Stacks, key)))
}

// image inspects or removes a tag.
func (h Handlers) image(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if _, err := stackOf(r, c, r.PathValue("id"), r.Method != http.MethodGet); err != nil {
		return err
	}
	return h.forward(w, r, url.Values{"noprune": {"1"}})
}

func (h Handlers) tag(w http.ResponseWriter, r *http.Request, c member.Control) error {
	target := strings.TrimSuffix(r.URL.Query().Get("repo")+":"+r.URL.Query().Get("tag"), ":")
	if _, err := stackOf(r, c, r.PathValue("id"), false); err != nil {
		return err
	}
	if _, err := stackOf(r, c, target, true); err != nil {
		return err
	}
	n := sources.Parse(target)
	return h.forward(w, r, url.Values{"repo": {n.Repository}, "tag": {n.Tag}})
}

// stackOf returns the user's stack that has a tag. The tags that stand for digests must not change.
func stackOf(r *http.Request, c member.Control, name string, change bool) (stack string, err error) {
	if _, alias := transfer.Pinned(name); alias && change || strings.Contains(name, "@") {
		return "", fault.New(http.StatusForbidden, "the image name %.200q stands for a digest, and needs the role admin; use NAME:TAG", name)
	}
	err = lookup.View(c.Store(), func(v *store.View) (err error) {
		stack, err = allow.ImageName(v, access.UserOf(r.Context()), name)
		return err
	})
	return stack, err
}
