package containers

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/builds"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	get, post := http.MethodGet, http.MethodPost
	return []wire.Route{
		wire.NewRoute(post, "/containers/create", h.create, access.Administer),
		wire.NewRoute(post, "/build", builds.Handlers{Node: h.Node, Engine: h.Engine}.Build(h.build), access.Deploy),
		wire.NewRoute(get, "/containers/json", h.list, access.Administer),
		wire.NewRoute(get, "/containers/*/json", h.inspect, access.Administer),
		wire.NewRoute(post, "/networks/*/connect", h.networkConnect, access.Administer),
		wire.NewRoute(post, "/networks/*/disconnect", h.networkDisconnect, access.Administer),
	}
}
