package overlay

import (
	"iter"
	"net/netip"
	"slices"
)

// Range has addresses that one container of a network sends from and receives for, besides its own.
type Range struct {
	// Prefix is one address in a subnet of the network, or else a routed range. That excludes the subnets of all networks, and must not
	// overlap another one of its network.
	Prefix netip.Prefix
	// Via is the container's own address. If it is unset, packets to the range are dropped.
	Via netip.Addr
	// Node is the underlay address of the container's node. It is unset for this node.
	Node netip.Addr
	// Routers are the IDs of this node's tasks that have their own way to the range. The network's other containers get a route.
	Routers []string
}

// network returns the network with a VNI, or the zero value.
func (s State) network(vni uint32) Network {
	if i := slices.IndexFunc(s.Networks, func(n Network) bool { return n.VNI == vni }); i >= 0 {
		return s.Networks[i]
	}
	return Network{}
}

// ranges returns the ranges of all networks.
func (s State) ranges() iter.Seq2[Network, Range] {
	return func(yield func(Network, Range) bool) {
		for _, n := range s.Networks {
			for _, r := range n.Ranges {
				if !yield(n, r) {
					return
				}
			}
		}
	}
}

func (n Network) contains(a netip.Addr) bool {
	return slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) })
}

// routed reports whether a range is more than a second address.
func (n Network) routed(r Range) bool { return !r.Prefix.IsSingleIP() || !n.contains(r.Prefix.Addr()) }

func (n Network) hasRouter() bool { return slices.ContainsFunc(n.Ranges, n.routed) }

func (p port) holds(r Range) bool { return !r.Node.IsValid() && p.hasAddr(r.Via) }

// withSecondAddrs returns the state with an endpoint for each second address on another node.
func (s State) withSecondAddrs() State {
	s.Endpoints = slices.Clip(s.Endpoints)
	for n, r := range s.ranges() {
		if !n.routed(r) && r.Node.IsValid() {
			s.Endpoints = append(s.Endpoints, Endpoint{VNI: n.VNI, Addr: r.Prefix.Addr(), Node: r.Node})
		}
	}
	return s
}

// allowedRanges is like allowedAddrs, for routed ranges. They leave out the addresses that WireGuard proves to be those of other nodes.
func allowedRanges(s State) map[netip.Addr][]netip.Prefix {
	holes := []netip.Prefix{insidePrefix(), netip.MustParsePrefix("::/64")} // the latter has the mapped IPv4 addresses
	for _, n := range s.Networks {
		holes = append(holes, n.Subnets...)
	}
	out := map[netip.Addr][]netip.Prefix{}
	for n, r := range s.ranges() {
		if n.encrypted() && n.routed(r) && r.Node.IsValid() {
			out[r.Node] = append(out[r.Node], subtract(r.Prefix, holes)...)
		}
	}
	return out
}

// subtract returns prefixes with those addresses of p that are in no hole.
func subtract(p netip.Prefix, holes []netip.Prefix) []netip.Prefix {
	i := slices.IndexFunc(holes, p.Overlaps)
	if i < 0 {
		return []netip.Prefix{p}
	}
	if holes[i].Bits() <= p.Bits() {
		return nil
	}
	b := p.Addr().AsSlice()
	b[p.Bits()/8] |= 0x80 >> (p.Bits() % 8)
	upper, _ := netip.AddrFromSlice(b)
	return append(subtract(netip.PrefixFrom(p.Addr(), p.Bits()+1), holes), subtract(netip.PrefixFrom(upper, p.Bits()+1), holes)...)
}
