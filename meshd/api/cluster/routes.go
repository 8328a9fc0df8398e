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

// Reconnector brings this node back into its cluster.
type Reconnector interface {
	Reconnect(context.Context, report.ReconnectRequest) error
}

// Handlers handles the requests about the swarm.
type Handlers struct {
	Node member.Node
	// Reconnector may be nil.
	Reconnector Reconnector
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
		member.Handle(h.Node, report.Reconnect, h.reconnect),
		member.Handle(h.Node, report.RotateKeys, rotateKeys),
		member.Handle(h.Node, report.GetLevel, getLevel),
	}
}
