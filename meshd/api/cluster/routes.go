package cluster

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	get, post, del := http.MethodGet, http.MethodPost, http.MethodDelete
	m := func(f member.ManagerHandler) wire.Handler { return member.OnManager(h.Node, f) }
	table := []wire.Route{
		wire.NewRoute(get, "/swarm", m(h.swarmInspect)), wire.NewRoute(post, "/swarm/init", h.swarmInit),
		wire.NewRoute(post, "/swarm/join", h.swarmJoin), wire.NewRoute(post, "/swarm/leave", h.swarmLeave),
		wire.NewRoute(post, "/swarm/update", m(h.swarmUpdate)), wire.NewRoute(get, "/swarm/unlockkey", m(h.swarmUnlockKey)),
		wire.NewRoute(post, "/swarm/unlock", h.swarmUnlock),

		wire.NewRoute(get, "/nodes", m(h.nodeList)), wire.NewRoute(get, "/nodes/*", m(h.nodeInspect)),
		wire.NewRoute(del, "/nodes/*", m(h.nodeRemove)), wire.NewRoute(post, "/nodes/*/update", m(h.nodeUpdate)),

		wire.NewRoute(get, "/services", m(h.serviceList)), wire.NewRoute(post, "/services/create", m(h.serviceCreate)),
		wire.NewRoute(get, "/services/*", m(h.serviceInspect)), wire.NewRoute(del, "/services/*", m(h.serviceRemove)),
		wire.NewRoute(post, "/services/*/update", m(h.serviceUpdate)), wire.NewRoute(get, "/services/*/logs", member.Streaming(h.Node, h.serviceLogs)),

		wire.NewRoute(get, "/tasks", m(h.taskList)), wire.NewRoute(get, "/tasks/*", m(h.taskInspect)), wire.NewRoute(get, "/tasks/*/logs", member.Streaming(h.Node, h.taskLogs)),
	}
	for _, d := range []payloadHandlers{secretHandlers(), configHandlers()} {
		base := "/" + d.kind + "s"
		table = append(table,
			wire.NewRoute(get, base, m(d.list)), wire.NewRoute(post, base+"/create", m(d.create)),
			wire.NewRoute(get, base+"/*", m(d.inspect)), wire.NewRoute(del, base+"/*", m(d.remove)), wire.NewRoute(post, base+"/*/update", m(d.update)),
			wire.NewRoute(post, "/mesh"+base+"/*/data", m(d.updateData)))
	}
	return table
}
