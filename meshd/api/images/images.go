// Package images handles the requests with which meshctl brings images into a cluster without a registry.
package images

import (
	"context"
	"net/http"

	"github.com/opencontainers/go-digest"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
)

// Handlers handles requests about images.
type Handlers struct {
	Node member.Node
	Pins *pinning.Pinner
	// Store receives uploads. If it is nil, they have no routes.
	Store Store
}

// Routes returns the routes of all handlers.
func (h Handlers) Routes() []wire.Route {
	routes := []wire.Route{
		wire.NewRoute(http.MethodPost, report.PinPath, member.OnManager(h.Node, h.pin), access.Deploy),
		wire.NewRoute(http.MethodGet, report.PinPath, member.OnManager(h.Node, named(pinned)), access.Deploy),
		wire.NewRoute(http.MethodGet, report.LocalImagePath, member.OnManager(h.Node, named(h.local)), access.Deploy),
	}
	if h.Store == nil {
		return routes
	}
	return append(routes,
		wire.NewRoute(http.MethodPost, report.OfferPath, member.Streaming(h.Node, named(h.offer)), access.Deploy),
		wire.NewRoute(http.MethodPost, report.UploadPath, member.Unsynced(h.Node, named(h.upload)), access.Deploy))
}

// named calls next if the user may give an image the name in the query.
func named(next member.ManagerHandler) member.ManagerHandler {
	return func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		if err := pinning.CheckName(r.Context(), c, r.URL.Query().Get("name")); err != nil {
			return err
		}
		return next(w, r, c)
	}
}

func (h Handlers) pin(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var request report.PinRequest
	if err := wire.DecodeBody(w, r, &request); err != nil {
		return err
	}
	refs, err := pinAll(r.Context(), c, request.Images, h.Pins.Preview) // so that none is recorded if one is refused
	if err == nil && !request.DryRun {
		refs, err = pinAll(r.Context(), c, request.Images, h.Pins.Pin)
	}
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, refs)
	return nil
}

// pinned returns the reference of the image that was last pinned under a name, or "" if no node has it or a registry's has replaced it.
func pinned(w http.ResponseWriter, r *http.Request, c member.Control) error {
	n, ref := sources.Parse(r.URL.Query().Get("name")), ""
	c.Store().View(func(v *store.View) {
		o, s := sources.Tags(v)[n.Tagged()], pinning.FromRegistry(v, n)
		if o != nil && len(sources.Available(v, o)) > 0 && (s == nil || o.Tags[n.Tag].At.After(s.UpdatedAt)) {
			ref = n.Tagged() + "@" + o.Digest
		}
	})
	wire.Reply(w, http.StatusOK, ref)
	return nil
}

func (h Handlers) local(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ref, err := h.Pins.Local(r.Context(), c, r.URL.Query().Get("name"))
	if err == nil {
		wire.Reply(w, http.StatusOK, ref)
	}
	return err
}

type pinFunc func(ctx context.Context, c member.Control, name, id string) (pinning.Image, error)

func pinAll(ctx context.Context, c member.Control, ids map[string]string, pin pinFunc) (map[string]string, error) {
	refs := map[string]string{}
	for name, id := range ids {
		if digest.Digest(id).Validate() != nil {
			return nil, fault.Invalid("invalid ID of an image: %.100q", id)
		}
		image, err := pin(ctx, c, name, id)
		if err != nil {
			return nil, err
		}
		refs[name] = image.Ref
	}
	return refs, nil
}
