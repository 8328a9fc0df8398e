// Package policies handles requests about network policy, and about changes that take access away.
package policies

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/report"
)

// Handlers handles the requests about policy. api.Config describes the fields.
type Handlers struct {
	Node   member.Node
	Record *connections.Recorder
	Queue  throttle.Queue
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, report.PolicyPath, member.OnManager(h.Node, listPolicy), access.View),
		wire.NewRoute(http.MethodPost, report.PolicyPath+"/stack/*", member.OnManager(h.Node, stackDefault), access.Deploy),
		wire.NewRoute(http.MethodPost, report.PolicyPath+"/network/*", member.OnManager(h.Node, setDefault(setNetworkDefault)), access.Administer),
		wire.NewRoute(http.MethodPost, report.PolicyPath+"/restrict", member.OnManager(h.Node, restrict), access.Administer),
		wire.NewRoute(http.MethodGet, report.PolicyPath+"/suggest", member.OnManager(h.Node, h.suggestPolicy), access.View),
		wire.NewRoute(http.MethodGet, report.NetPath+"denials", h.netDenials, access.ViewAll),
		wire.NewRoute(http.MethodGet, report.RevocationsPath, member.OnManager(h.Node, listRevocations), access.View),
	}
}
