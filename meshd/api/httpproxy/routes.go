// Package httpproxy handles requests about the routes and the certificates of this node's HTTP proxy.
package httpproxy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/orchestrator/store"
)

// Handlers passes requests on to the proxy. api.Config describes the fields.
type Handlers struct {
	Node        member.Node
	HTTPStatus  func(context.Context, *url.URL) (web.Status, error)
	HTTPCommand func(context.Context, string, web.Arguments) ([]web.Outcome, error)
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/mesh/http", h.httpRoutes, access.View),
		h.certificateRoute(web.Renew), h.certificateRoute(web.Import), h.certificateRoute(web.RotateRoot),
	}
}

// httpRoutes returns what this node serves by host name. With the parameter url, it returns only the route that requests for it take.
func (h *Handlers) httpRoutes(w http.ResponseWriter, r *http.Request) error {
	if h.HTTPStatus == nil {
		return fault.New(http.StatusNotImplemented, "this daemon serves no HTTP by host name")
	}
	var of *url.URL
	if text := r.URL.Query().Get("url"); text != "" {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" {
			return fault.Invalid("%q is no URL with a host name, such as https://shop.example.com/cart", text)
		}
		of = u
	}
	status, err := h.HTTPStatus(r.Context(), of)
	if errors.Is(err, os.ErrNotExist) {
		return fault.New(http.StatusNotFound, textNoProxy)
	}
	if err != nil {
		return err
	}
	if c, manages := h.Node.Manager(); manages && of == nil { // only managers have the labels for Traefik
		c.Store().View(func(v *store.View) { status.Problems = slices.Concat(status.Problems, spec.TraefikProblems(v)) })
	}
	if !access.UserOf(r.Context()).Covers("") {
		c, manages := member.ManagerOf(r.Context(), h.Node)
		if !manages {
			return member.WorkerError(h.Node)
		}
		c.Store().View(func(v *store.View) {
			status.Routes = slices.DeleteFunc(slices.Clone(status.Routes), func(r web.Route) bool { return v.Service(r.Service) == nil })
			status.Problems = slices.DeleteFunc(slices.Clone(status.Problems), func(p web.Problem) bool { return v.Service(p.Service) == nil })
		})
	}
	wire.Reply(w, http.StatusOK, status)
	return nil
}

// proxyTimeout limits how long the doctor waits for the HTTP proxy.
const proxyTimeout = 3 * time.Second

// Status returns the status of this node's HTTP proxy, or os.ErrNotExist if there is none.
func (h *Handlers) Status(ctx context.Context) (web.Status, error) {
	if h.HTTPStatus == nil {
		return web.Status{}, os.ErrNotExist
	}
	ctx, cancel := context.WithTimeout(ctx, proxyTimeout)
	defer cancel()
	return h.HTTPStatus(ctx, nil)
}
