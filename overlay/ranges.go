package overlay

import (
	"iter"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wellknown"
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
	// Parts, if set, replaces Prefix in the routes of containers.
	Parts []netip.Prefix `json:",omitempty"`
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
	holes := []netip.Prefix{wellknown.InsidePrefix(), object.InsidePrefix6(), netip.MustParsePrefix("::/64")} // the last has mapped IPv4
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

// wantRemoteRanges adds the routers on other nodes. Direct frames need both addresses in a subnet, so routed packets take the tunnel.
func wantRemoteRanges(w object.Set, s State) {
	for n, r := range s.ranges() {
		switch o := (object.Range{Key: datapath.RangeKeyOf(n.VNI, r.Prefix)}); {
		case !n.routed(r) || !r.Node.IsValid():
		case n.encrypted():
			w[o] = datapath.EncryptedEndpoint(r.Node)
		default:
			w[o] = datapath.TunnelEndpoint(r.Node)
		}
	}
}

// wantEBPFRanges completes the objects of a container whose network has ranges.
func wantEBPFRanges(w object.Set, n Network, p port, mac datapath.MAC) {
	if len(n.Ranges) == 0 {
		return
	}
	here, iface := datapath.LocalEndpoint(p.ifindex, mac).BesideRouter(), object.Iface{Ifindex: uint32(p.ifindex)}
	put := func(a netip.Addr) {
		w[object.Endpoint{Key: datapath.EndpointKey{VNI: n.VNI, Addr: datapath.AddrOf(a)}}] = here
	}
	for _, a := range p.Addrs {
		put(a.Addr())
	}
	for _, r := range n.Ranges {
		if !p.holds(r) {
			continue
		}
		w[iface] = w[iface].(datapath.Iface).Router()
		if n.routed(r) {
			w[object.Range{Key: datapath.RangeKeyOf(n.VNI, r.Prefix)}] = here
		} else {
			put(r.Prefix.Addr())
		}
	}
}

// wantBridgeRanges adds the ranges to the other objects of DriverBridge.
func wantBridgeRanges(w object.Set, s State, host hostInfo) {
	var routed []bridge.Range
	for n, r := range s.ranges() {
		var source bridge.Source
		if i := slices.IndexFunc(host.ports, func(p port) bool { return p.VNI == n.VNI && p.holds(r) }); i >= 0 {
			mac, _ := parseMAC(host.ports[i].MAC) // Attach has checked it
			source = bridge.Source{Device: link.HostName(host.ports[i].ID), MAC: mac, Addr: r.Prefix.Addr()}
		}
		hop, _ := w[object.HopTo(r.Via)].(link.Hop)
		if !n.routed(r) {
			if source.Device != "" {
				w[object.Source{Source: source}], w[object.HopTo(source.Addr)] = object.Present{}, hop
			}
			continue
		}
		w[object.Rule{Rule: link.MarkRule(r.Prefix.Addr().Is6(), link.RangeTable(n.VNI))}] = object.Present{}
		w[rangeHop(n.VNI, r.Prefix)] = hop
		for _, subnet := range n.Subnets {
			if subnet.Addr().Is6() == r.Prefix.Addr().Is6() {
				routed = append(routed, bridge.Range{VNI: n.VNI, Prefix: r.Prefix, Subnet: subnet.Masked(), Device: source.Device})
			}
		}
	}
	if edge, ok := w[object.Edge{}].(bridge.Edge); ok && len(routed) > 0 {
		edge.Ranges = bridge.RangesKey(routed)
		w[object.Edge{}] = edge
		maps.Copy(w, hopsForRouted(w, s))
	}
}

func rangeHop(vni uint32, to netip.Prefix) object.Hop {
	return object.Hop{Key: link.HopKey{Table: link.RangeTable(vni), To: to}}
}

// hopsForRouted returns copies of the routes within networks, for the packets that come from their ranges.
func hopsForRouted(w object.Set, s State) object.Set {
	networks := slices.DeleteFunc(slices.Clone(s.Networks), func(n Network) bool { return !n.hasRouter() })
	out := object.Set{}
	for o, hop := range w {
		h, ok := o.(object.Hop)
		for _, n := range networks {
			if ok && h.Key.Table == link.Table && n.contains(h.Key.To.Addr()) {
				out[rangeHop(n.VNI, h.Key.To)] = hop
			}
		}
	}
	return out
}

// routerOf returns the address of the router for an address of a routed range, if the kernel has that range.
func routerOf(n Network, current object.Set, to netip.Addr) (netip.Addr, bool) {
	for _, r := range n.Ranges {
		held := current[object.Range{Key: datapath.RangeKeyOf(n.VNI, r.Prefix)}] != nil || current[rangeHop(n.VNI, r.Prefix)] != nil
		if held && r.Prefix.Contains(to) && !n.contains(to) {
			return r.Via, r.Via.IsValid()
		}
	}
	return netip.Addr{}, false
}
