package web

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"slices"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/web/webapi"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/store"
)

// handlers passes requests on to the proxy.
type handlers struct {
	node member.Node
	// proxy is nil if this daemon has none.
	proxy Machine
}

func (h handlers) routes() []wire.Route {
	return []wire.Route{
		member.Handle(h.node, webapi.Status, h.status),
		member.HandleRaw(h.node, webapi.Renew.Spec, h.command(routing.Renew)),
		member.HandleRaw(h.node, webapi.Import.Spec, h.command(routing.Import)),
		member.HandleRaw(h.node, webapi.RotateRoot.Spec, h.command(routing.RotateRoot)),
	}
}

func (h handlers) status(r member.Request, _ endpoint.None) (status routing.Status, _ error) {
	if h.proxy == nil {
		return status, fault.New(http.StatusNotImplemented, "this daemon serves no HTTP by host name")
	}
	var of *url.URL
	if text := r.URL.Query().Get("url"); text != "" {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" {
			return status, fault.Invalid("%q is no URL with a host name, such as https://shop.example.com/cart", text)
		}
		of = u
	}
	status, err := h.proxy.Status(r.Context(), of)
	if errors.Is(err, os.ErrNotExist) {
		return status, fault.New(http.StatusNotFound, textNoProxy)
	}
	if err != nil {
		return status, err
	}
	if c, manages := h.node.Manager(); manages && of == nil { // only managers have the labels for Traefik
		c.Store().View(func(v *store.View) { status.Problems = slices.Concat(status.Problems, spec.TraefikProblems(v)) })
	}
	if !access.UserOf(r.Context()).Covers("") {
		c, manages := member.ManagerOf(r.Context(), h.node)
		if !manages {
			return status, member.WorkerError(h.node)
		}
		c.Store().View(func(v *store.View) {
			status.Routes = slices.DeleteFunc(slices.Clone(status.Routes), func(r routing.Route) bool { return v.Service(r.Service) == nil })
			status.Problems = slices.DeleteFunc(slices.Clone(status.Problems), func(p routing.Problem) bool { return v.Service(p.Service) == nil })
		})
	}
	return status, nil
}
