package images

import (
	"context"
	"net/http"

	"github.com/opencontainers/go-digest"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
)

type handlers struct {
	pins *pinning.Pinner
	// store receives uploads. If it is nil, they have no routes.
	store Store
}

func (m Machine) routes(api feature.API) []wire.Route {
	h := handlers{pins: api.Pins, store: m.Store}
	routes := []wire.Route{
		member.Handle(api.Node, imagesapi.Pin, h.pin),
		member.Handle(api.Node, imagesapi.Pinned, pinned),
		member.Handle(api.Node, imagesapi.Local, h.local),
	}
	if h.store == nil {
		return routes
	}
	return append(routes, member.HandleRaw(api.Node, imagesapi.Offer.Spec, h.offer), member.HandleRaw(api.Node, imagesapi.Push.Spec, h.upload))
}

// checkedName returns the name in the query, and an error unless the user may give an image that name.
func checkedName(r *http.Request, c member.Control) (string, error) {
	name := r.URL.Query().Get("name")
	return name, pinning.CheckName(r.Context(), c, name)
}

func (h handlers) pin(r member.Request, req imagesapi.PinRequest) (imagesapi.References, error) {
	refs, err := pinAll(r.Context(), r.Control, req.Images, h.pins.Preview) // so that none is recorded if one is refused
	if err != nil || req.DryRun {
		return refs, err
	}
	return pinAll(r.Context(), r.Control, req.Images, h.pins.Pin)
}

func pinned(r member.Request, _ endpoint.None) (ref string, _ error) {
	name, err := checkedName(r.Request, r.Control)
	if err != nil {
		return "", err
	}
	n := sources.Parse(name)
	r.Control.Store().View(func(v *store.View) {
		o, s := sources.Tags(v)[n.Tagged()], pinning.FromRegistry(v, n)
		if o != nil && len(sources.Available(v, o)) > 0 && (s == nil || o.Tags[n.Tag].At.After(s.UpdatedAt)) {
			ref = n.Tagged() + "@" + o.Digest
		}
	})
	return ref, nil
}

func (h handlers) local(r member.Request, _ endpoint.None) (string, error) {
	name, err := checkedName(r.Request, r.Control)
	if err != nil {
		return "", err
	}
	return h.pins.Local(r.Context(), r.Control, name)
}

type pinFunc func(ctx context.Context, c member.Control, name, id string) (pinning.Image, error)

func pinAll(ctx context.Context, c member.Control, ids map[string]string, pin pinFunc) (imagesapi.References, error) {
	refs := imagesapi.References{}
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
