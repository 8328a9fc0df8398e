package dispatcher

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// expectedNetwork returns what a node must know of a network, read from the whole store.
func expectedNetwork(v *store.View, n *store.Network, nodeID string) protocol.Network {
	out := render.Network(v, n)
	withTasks := map[string]bool{}
	for _, t := range v.TasksOnNetwork(n.ID) {
		e, ok := render.Endpoint(v, t, n.ID)
		if !ok || n.Spec.Ingress && !serviceEverywhere(v, t.ServiceID) && t.NodeID != nodeID {
			continue
		}
		withTasks[e.ServiceID] = true
		out.Endpoints = append(out.Endpoints, e)
	}
	for _, s := range v.Services() {
		member := render.UsesNetwork(s, n)
		if n.Spec.Ingress {
			member = render.Everywhere(s)
		}
		if withTasks[s.ID] || member {
			out.Services = append(out.Services, render.Service(v, s, n))
		}
	}
	slices.SortFunc(out.Endpoints, func(a, b protocol.Endpoint) int { return cmp.Compare(a.TaskID, b.TaskID) })
	return out
}

func expectedNetworks(v *store.View, nodeID string) []protocol.Network {
	var out []protocol.Network
	for _, n := range render.NetworksOf(v, nodeID) {
		out = append(out, expectedNetwork(v, n, nodeID))
	}
	return out
}

// sentNetworks returns the networks in the first message of a session.
func sentNetworks(v *store.View, nodeID string) []protocol.Network {
	var out []protocol.Network
	for _, change := range newSession(nodeID, v.Index(), nil).next(v, newCache(time.Now)).Networks {
		n, _ := change.Apply(protocol.Network{})
		out = append(out, n)
	}
	return out
}
