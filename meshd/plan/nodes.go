package plan

import (
	"net/netip"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// node is what names and load balancers know of a node of the cluster.
type node struct {
	nodeFacts
	Labels map[string]string
}

// nodeFacts is the part of a node that == can compare.
type nodeFacts struct {
	Hostname string
	DataAddr netip.Addr
	state    nodeState
	// unmanaged is set if the node runs its tasks without meshd. That is possible in each state before nodeDown.
	unmanaged bool
}

// nodeState says how far a node's tasks can be used. Each state is worse than the one before it.
type nodeState int

const (
	// nodeUp gets new connections.
	nodeUp nodeState = iota
	// nodeDoubted is in Input.Doubted. It gets new connections only as a last resort.
	nodeDoubted
	// nodeUnreachable is in Input.Dead. It keeps its open connections, in case the alarm is false.
	nodeUnreachable
	// nodeDown has been given up by the managers. It loses its connections, and keeps its routes.
	nodeDown
	// nodeReplaced is down, and another node has its data address. It loses its routes too.
	nodeReplaced
)

// unavailable reports whether tasks on the node cannot serve.
func (n node) unavailable() bool { return n.state >= nodeUnreachable }

// lost reports whether an endpoint on the node loses even its open connections.
func (n node) lost(e protocol.Endpoint) bool {
	return n.state >= nodeDown || n.unmanaged && e.State != protocol.EndpointServing && !e.Finishing
}

// nodesOf returns the nodes by ID.
func nodesOf(in Input) map[string]node {
	nodes := make(map[string]node, len(in.Nodes))
	holders := make(map[netip.Addr]int, len(in.Nodes))
	for _, n := range in.Nodes {
		holders[underlay(n)]++
	}
	for _, n := range in.Nodes {
		state := stateOf(in, n, holders[underlay(n)] > 1)
		unmanaged := n.Down && state < nodeDown && n.ID != in.Self // the first view after a return still has this node as down
		facts := nodeFacts{Hostname: n.Hostname, DataAddr: n.DataAddr, state: state, unmanaged: unmanaged}
		nodes[n.ID] = node{nodeFacts: facts, Labels: n.Labels}
	}
	return nodes
}

// stateOf returns the state of a node. sharesAddr says that another node has the same data address.
func stateOf(in Input, n protocol.Node, sharesAddr bool) nodeState {
	switch {
	case n.Down && sharesAddr && n.DataAddr.IsValid():
		return nodeReplaced
	case n.Down && (sharesAddr || !n.Responds):
		return nodeDown
	case in.Dead[n.ID] && n.ID != in.Self: // a node never considers itself dead
		return nodeUnreachable
	case in.Doubted[n.ID]:
		return nodeDoubted
	}
	return nodeUp
}

// underlay returns a node's data address without its zone, which names an interface of that node.
func underlay(n protocol.Node) netip.Addr { return n.DataAddr.Unmap().WithZone("") }
