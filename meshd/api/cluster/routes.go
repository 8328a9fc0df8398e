// Package cluster handles requests for the swarm itself: init, join, leave, its settings, its keys and its level.
package cluster

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
)

// Handlers handles the requests about the swarm.
type Handlers struct {
	Node      member.Node
	Reconnect func(context.Context, report.ReconnectRequest) error
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/swarm", member.OnManager(h.Node, h.swarmInspect), access.Administer),
		wire.NewRoute(http.MethodPost, "/swarm/init", h.swarmInit, access.Administer),
		wire.NewRoute(http.MethodPost, "/swarm/join", h.swarmJoin, access.Administer),
		wire.NewRoute(http.MethodPost, "/swarm/leave", h.swarmLeave, access.Administer),
		wire.NewRoute(http.MethodPost, "/swarm/update", member.OnManager(h.Node, h.swarmUpdate), access.Administer),
		wire.NewRoute(http.MethodGet, "/swarm/unlockkey", member.OnManager(h.Node, h.swarmUnlockKey), access.Administer),
		wire.NewRoute(http.MethodPost, "/swarm/unlock", h.swarmUnlock, access.Administer),
		wire.NewRoute(http.MethodPost, report.ReconnectPath, h.swarmReconnect, access.Administer),
		wire.NewRoute(http.MethodPost, "/mesh/keys/rotate", member.OnManager(h.Node, rotateKeys), access.Administer),
		wire.NewRoute(http.MethodGet, "/mesh/level", member.OnManager(h.Node, showLevel), access.View),
	}
}
