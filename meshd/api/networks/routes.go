package networks

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
)

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	get, post := http.MethodGet, http.MethodPost
	return []wire.Route{
		wire.NewRoute(get, "/networks", h.list, access.View),
		wire.NewRoute(post, "/networks/create", h.create, access.Deploy),
		wire.NewRoute(post, "/networks/prune", h.Engine.Prune(h.prune), access.Administer),
		member.Handle(h.Node, report.EncryptNetwork, encrypt),
		wire.NewRoute(get, "/networks/*", h.inspect, access.View),
		wire.NewRoute(http.MethodDelete, "/networks/*", h.remove, access.Deploy),
	}
}
