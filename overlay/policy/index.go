package policy

import (
	"net/netip"
	"slices"
)

// Index finds the ends of connections in a State.
type Index struct {
	State  State
	owners map[place]*Workload
}

type place struct {
	vni  uint32
	addr netip.Addr
}

// NewIndex returns the index of a state.
func NewIndex(s State) *Index {
	x := &Index{State: s, owners: map[place]*Workload{}}
	for _, w := range s.Workloads {
		for _, a := range w.Addresses {
			x.owners[place{a.VNI, a.Addr}] = w
		}
	}
	return x
}

// Owner returns the workload that has or routes an address, or nil.
func (x *Index) Owner(vni uint32, addr netip.Addr) *Workload {
	if w := x.owners[place{vni, addr}]; w != nil {
		return w
	}
	return x.owners[place{vni, x.State.Router(vni, addr)}]
}

// Ends returns the ends of a connection, without DNS names. On the ingress network the far end is never a workload: a task that calls a
// published port calls a node, and arrives with the address of its own node.
func (x *Index) Ends(c Connection) (source, destination End) {
	from, to := c.Source.Addr(), c.Destination.Addr()
	source, destination = End{Addr: from, Workload: x.Owner(c.VNI, from)}, End{Addr: to, Workload: x.Owner(c.VNI, to)}
	switch s := x.State; {
	case c.VNI != s.IngressVNI:
	case c.Inbound:
		source = End{Addr: from, External: true, Node: s.isNode(from)}
	default:
		destination = s.Destination(to)
	}
	return source, destination
}

// Destination returns the far end of a connection that leaves through the ingress network, without DNS names.
func (s State) Destination(a netip.Addr) End {
	return End{Addr: a, External: true, Node: s.isNode(a), visitorPorts: append(slices.Clip(s.VisitorPorts), s.VisitorPortsAt[a]...)}
}

func (s State) isNode(a netip.Addr) bool {
	return slices.Contains(s.Gateways, a) || slices.Contains(s.Nodes, a)
}
