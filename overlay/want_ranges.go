package overlay

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
)

// rangeObject is a routed range of DriverEBPF. Its value is the datapath.Endpoint of the router.
type rangeObject struct{ key datapath.RangeKey }

func (rangeObject) rank() rank { return rankEndpoint }
func (o rangeObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Ranges.Put(o.key, v.(datapath.Endpoint))
}
func (o rangeObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Ranges.Delete(o.key) }
func (o rangeObject) describe() (kind, name string) {
	return "endpoint", fmt.Sprintf("range of %s on network %d", netip.AddrFrom16(o.key.Addr).Unmap(), o.key.VNI)
}

// wantRemoteRanges adds the routers on other nodes. Direct frames need both addresses in a subnet, so routed packets take the tunnel.
func wantRemoteRanges(w objects, s State) {
	for n, r := range s.ranges() {
		switch o := (rangeObject{datapath.RangeKeyOf(n.VNI, r.Prefix)}); {
		case !n.routed(r) || !r.Node.IsValid():
		case n.encrypted():
			w[o] = datapath.EncryptedEndpoint(r.Node)
		default:
			w[o] = datapath.TunnelEndpoint(r.Node)
		}
	}
}

// wantEBPFRanges completes the objects of a container whose network has ranges.
func wantEBPFRanges(w objects, n Network, p port, mac datapath.MAC) {
	if len(n.Ranges) == 0 {
		return
	}
	here, iface := datapath.LocalEndpoint(p.ifindex, mac).BesideRouter(), ifaceObject{uint32(p.ifindex)}
	put := func(a netip.Addr) {
		w[endpointObject{datapath.EndpointKey{VNI: n.VNI, Addr: datapath.AddrOf(a)}}] = here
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
			w[rangeObject{datapath.RangeKeyOf(n.VNI, r.Prefix)}] = here
		} else {
			put(r.Prefix.Addr())
		}
	}
}

// wantBridgeRanges adds the ranges to the other objects of DriverBridge.
func wantBridgeRanges(w objects, s State, host hostInfo) {
	var routed []bridge.Range
	for n, r := range s.ranges() {
		var source bridge.Source
		if i := slices.IndexFunc(host.ports, func(p port) bool { return p.VNI == n.VNI && p.holds(r) }); i >= 0 {
			mac, _ := parseMAC(host.ports[i].MAC) // Attach has checked it
			source = bridge.Source{Device: link.HostName(host.ports[i].ID), MAC: mac, Addr: r.Prefix.Addr()}
		}
		hop, _ := w[hopTo(r.Via)].(link.Hop)
		if !n.routed(r) {
			if source.Device != "" {
				w[sourceObject{source}], w[hopTo(source.Addr)] = present{}, hop
			}
			continue
		}
		w[ruleObject{link.Rule{V6: r.Prefix.Addr().Is6(), Mark: link.RangeTable(n.VNI)}}] = present{}
		w[rangeHop(n.VNI, r.Prefix)] = hop
		for _, subnet := range n.Subnets {
			if subnet.Addr().Is6() == r.Prefix.Addr().Is6() {
				routed = append(routed, bridge.Range{VNI: n.VNI, Prefix: r.Prefix, Subnet: subnet.Masked(), Device: source.Device})
			}
		}
	}
	if edge, ok := w[edgeObject{}].(bridge.Edge); ok && len(routed) > 0 {
		edge.Ranges = bridge.RangesKey(routed)
		w[edgeObject{}] = edge
		maps.Copy(w, hopsForRouted(w, s))
	}
}

func rangeHop(vni uint32, to netip.Prefix) hopObject {
	return hopObject{link.HopKey{Table: link.RangeTable(vni), To: to}}
}

// hopsForRouted returns copies of the routes within networks, for the packets that come from their ranges.
func hopsForRouted(w objects, s State) objects {
	networks := slices.DeleteFunc(slices.Clone(s.Networks), func(n Network) bool { return !n.hasRouter() })
	out := objects{}
	for o, hop := range w {
		h, ok := o.(hopObject)
		for _, n := range networks {
			if ok && h.key.Table == link.Table && n.contains(h.key.To.Addr()) {
				out[rangeHop(n.VNI, h.key.To)] = hop
			}
		}
	}
	return out
}

// undoesRange reports whether a change is due only to a state without ranges, as there is after a restart.
func (o op) undoesRange(current objects, running map[string]port) bool {
	second := func(a netip.Addr, is func(port) bool) bool {
		return o.remove && slices.ContainsFunc(slices.Collect(maps.Values(running)), func(p port) bool { return is(p) && !p.hasAddr(a) })
	}
	switch object := o.object.(type) {
	case endpointObject:
		e, _ := o.value.(datapath.Endpoint)
		return !o.remove && current[object] == e.BesideRouter() || second(object.key.Addr.Netip(), func(p port) bool { return p.ifindex == int(e.Ifindex) })
	case hopObject:
		h, _ := o.value.(link.Hop)
		return link.IsRangeTable(object.key.Table) || second(object.key.To.Addr(), func(p port) bool { return p.ifindex == h.Ifindex })
	case sourceObject:
		return second(object.source.Addr, func(p port) bool { return link.HostName(p.ID) == object.source.Device })
	}
	return false
}

// routerOf returns the address of the router for an address of a routed range, if the kernel has that range.
func routerOf(n Network, current objects, to netip.Addr) (netip.Addr, bool) {
	for _, r := range n.Ranges {
		held := current[rangeObject{datapath.RangeKeyOf(n.VNI, r.Prefix)}] != nil || current[rangeHop(n.VNI, r.Prefix)] != nil
		if held && r.Prefix.Contains(to) && !n.contains(to) {
			return r.Via, r.Via.IsValid()
		}
	}
	return netip.Addr{}, false
}
