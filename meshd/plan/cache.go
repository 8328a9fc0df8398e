package plan

import (
	"maps"
	"reflect"
	"slices"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// Compiler computes the same as Compile, and caches the result for each network. It reuses the result of an
// unchanged network, and the names of unchanged services in a changed one. It is not safe for concurrent use.
//
// It treats networks as immutable values: to change a list of services or endpoints, callers must replace it.
type Compiler struct {
	local local
	nodes map[string]node
	parts map[string]*part
	// workloads are those of the last result.
	workloads workloads
}

// local is what parts know of the Input, besides their network and the nodes. The cache compares all three as whole values, so a
// part cannot depend on a field whose change goes unnoticed.
type local struct {
	Self, PublishOn string
	Interfaces      []Interface
}

// local puts floating addresses last, since the first address stands for the node.
func (in Input) local() local {
	return local{in.Self, in.PublishOn, slices.Concat(in.Interfaces, in.Floating)}
}

// part is the cached result for one network.
type part struct {
	from      protocol.Network // what it was compiled from
	endpoints []overlay.Endpoint
	ranges    []heldRange
	services  []ipvs.Service
	holds     []Hold
	primaries []Primary
	targets   []ipvs.Target // of the mesh network
	served    []served      // of the mesh network
	routes    route.Memo    // of the mesh network
	egress    egressTasks   // of the mesh network
	names     *zoneNames    // nil on the mesh network
	callees   []routing.Callee
	hasPolicy bool
	workloads workloads // nil until a network has a policy
}

// Compile returns the same as the function Compile. The caller must not modify the result.
func (c *Compiler) Compile(in Input) Output {
	if self := protocol.NodeByID(in.Nodes, in.Self); self.LocalAddr.IsValid() { // a peer has the same address
		in.SelfAddr = self.DataAddr
	}
	nodes := nodesOf(in)
	if !reflect.DeepEqual(c.local, in.local()) || !maps.Equal(c.nodes[in.Self].Labels, nodes[in.Self].Labels) { // they name its zone
		c.local, c.parts = in.local(), nil
	}
	changed := changedNodes(c.nodes, nodes)
	parts := make(map[string]*part, len(in.Networks))
	for _, n := range in.Networks {
		n.Revision = 0 // a new revision alone changes no part
		old := c.parts[n.ID]
		if old == nil || !sameNetwork(old.from, n) || concerns(n, changed) {
			old = makePart(c.local, n, old, changes{nodes, changed})
		}
		parts[n.ID] = old
	}
	c.nodes, c.parts = nodes, parts
	out := assemble(in, nodes, parts)
	devices := devicesOf(in, nodes, parts)
	devices.addTo(&out)
	out.Policy = c.assemblePolicy(in, devices)
	if in.Settings.RestrictsMetadata {
		out.Overlay.RestrictsMetadata, out.Overlay.MetadataGrants = true, metadataGrants(out.Policy)
	}
	out.Callees, out.Callers = c.assembleCalls(in)
	return out
}

// changes holds all nodes by ID, and which of them changed since the last compilation.
type changes struct {
	nodes   map[string]node
	changed map[string]bool
}

// makePart compiles a network. It reuses what still holds of old, which may be nil.
func makePart(in local, n protocol.Network, old *part, c changes) *part {
	out := &part{from: n, endpoints: remoteEndpoints(n, c.nodes, in.Self), hasPolicy: n.HasPolicy(), primaries: primariesOn(n)}
	out.services, out.holds = loadBalanced(in, n, c.nodes)
	if n.Ingress {
		if old != nil {
			out.routes = old.routes
		}
		out.targets, out.served = publishedTargets(n, in.Self), servedByHost(in, n, c.nodes, &out.routes)
		out.egress = egressTasksOf(n, in.Self)
		return out
	}
	out.addCallees()
	out.ranges = rangesOn(n, c.nodes, in.Self)
	if old != nil && old.names != nil && old.from.Name == n.Name {
		out.names = old.names
	} else {
		out.names = newZoneNames(n.Name)
	}
	out.names.update(n, c.nodes, c.changed)
	return out
}

// changedNodes returns the nodes that were added, changed or removed.
func changedNodes(old, now map[string]node) map[string]bool {
	out := map[string]bool{}
	for id, n := range now {
		if was, ok := old[id]; !ok || !sameNode(was, n) {
			out[id] = true
		}
	}
	for id := range old {
		if _, ok := now[id]; !ok {
			out[id] = true
		}
	}
	return out
}

func sameNode(a, b node) bool { return a.nodeFacts == b.nodeFacts && maps.Equal(a.Labels, b.Labels) }

// concerns reports whether the network has an endpoint on one of the nodes.
func concerns(n protocol.Network, nodes map[string]bool) bool {
	return len(nodes) > 0 && slices.ContainsFunc(n.Endpoints, func(e protocol.Endpoint) bool { return nodes[e.NodeID] })
}

// sameNetwork reports whether a and b have the same fields and share their lists. It does not compare
// separate lists by value, since that costs more than it saves. DeepEqual does not read a shared list.
func sameNetwork(a, b protocol.Network) bool {
	return sameList(a.Services, b.Services) && sameList(a.Endpoints, b.Endpoints) && reflect.DeepEqual(a, b)
}

func sameList[T any](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}
