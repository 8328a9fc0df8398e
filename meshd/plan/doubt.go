package plan

import "github.com/meshd/meshd/orchestrator/protocol"

// awayIn returns a function that reports whether an endpoint of a network is out of reach. An endpoint on a doubted node is, if its
// service has another one to use instead. A wrong doubt therefore leaves no service without backends.
func awayIn(n protocol.Network, nodes map[string]node) func(protocol.Endpoint) bool {
	var served map[string]bool
	return func(e protocol.Endpoint) bool {
		on := nodes[e.NodeID]
		if on.state != nodeDoubted {
			return on.unavailable()
		}
		if served == nil {
			served = servedBeyondDoubt(n, nodes)
		}
		return served[e.ServiceID]
	}
}

// servedBeyondDoubt returns the IDs of the services that can get new connections on a node that responds.
func servedBeyondDoubt(n protocol.Network, nodes map[string]node) map[string]bool {
	byService, served, primaries := weightsByService(n), map[string]bool{}, primaryTasks(n)
	for _, e := range n.Endpoints {
		if primaries.excludes(e) {
			continue
		}
		on := nodes[e.NodeID]
		if e.State == protocol.EndpointServing && on.state == nodeUp && byService[e.ServiceID].on(on) > 0 {
			served[e.ServiceID] = true
		}
	}
	return served
}

// weightsByService returns the weights of a network's services, by their IDs.
func weightsByService(n protocol.Network) map[string]weights {
	byService := make(map[string]weights, len(n.Services))
	for _, s := range n.Services {
		byService[s.ID], _ = weightsOf(s.Labels) // ignore invalid labels, which a manager of another version may have accepted
	}
	return byService
}
