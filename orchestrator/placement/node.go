package placement

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// Usable reports whether existing tasks may stay on the node: it is part of the cluster,
// neither down nor shutting down, and not being drained. A drain first waits for floating addresses.
func Usable(n *store.Node) bool {
	return Reached(n) && !n.Stopping && (n.Spec.Availability != swarm.NodeAvailabilityDrain || n.Entry)
}

// Draining reports whether tasks have to leave the node and can be stopped in order.
func Draining(n *store.Node) bool { return Reached(n) && !Usable(n) }

// Reached reports whether the node is part of the cluster and not known to be down. Such a
// node stops tasks when told to, and reports their end.
func Reached(n *store.Node) bool { return n != nil && n.Status.State != swarm.NodeStateDown }

// Open reports whether the node accepts new tasks.
func Open(n *store.Node) bool {
	return n != nil && n.Status.State == swarm.NodeStateReady && !n.Stopping &&
		(n.Spec.Availability == swarm.NodeAvailabilityActive || n.Spec.Availability == "")
}
