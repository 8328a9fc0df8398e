package system

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	get := http.MethodGet
	return []wire.Route{
		wire.NewRoute(get, "/_ping", h.ping, access.View),
		wire.NewRoute(http.MethodHead, "/_ping", h.ping, access.View),
		wire.NewRoute(get, "/version", h.getVersion, access.View),
		wire.NewRoute(get, "/info", h.info, access.View),
		wire.NewRoute(get, "/events", h.events, access.View),
	}
}
