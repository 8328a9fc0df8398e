package overlay

import (
	"net/netip"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/object"
)

// bridgeDevices returns commonDevices, with a tunnel device that the kernel itself can forward to.
func bridgeDevices(s State, host hostInfo) object.Set {
	w := commonDevices(s, host)
	if !host.active {
		return w
	}
	tunnel := link.VXLAN{Port: s.VXLANPort}
	if s.Local.IsValid() {
		tunnel.MAC = nodeMAC(s.Local)
	}
	w[object.VXLAN{}] = tunnel
	for _, v6 := range s.families() {
		wantForwarding(w, host, v6)
	}
	return w
}

// wantBridge returns the objects of DriverBridge beside bridgeDevices.
func wantBridge(s State, host hostInfo) object.Set {
	w := make(object.Set, 2*len(s.Endpoints)+4*len(s.Peers)+8*len(host.ports)+16)
	if host.active || len(host.ports) > 0 {
		w[object.Edge{}] = edgeRules(s)
	}
	wantMasquerade(w, s)
	wantForwarded(w, s, host)
	wantInside(w, s, host)
	wantOpen(w, s, host)
	if host.active && host.tunnel != 0 {
		wantTunnelRoutes(w, s, host)
	}
	for _, p := range host.ports {
		wantBridgePort(w, s, p)
		w[object.MTU{ID: p.ID}] = attachmentMTU(s, host, p.Attachment)
	}
	wantBridgeRanges(w, s, host)
	wantUntracked(w, s, host)
	wantSender(w, s, host)
	return w
}

// edgeRules returns what the isolation rules depend on.
func edgeRules(s State) bridge.Edge {
	var networks, encrypted, mesh, gateways []netip.Prefix
	for _, n := range s.Networks {
		if n.encrypted() {
			encrypted = append(encrypted, n.Subnets...)
		}
		if n.Mesh {
			mesh = append(mesh, n.Subnets...)
		} else {
			networks = append(networks, n.Subnets...)
		}
	}
	for _, g := range s.gateways() {
		gateways = append(gateways, netip.PrefixFrom(g.addr, g.addr.BitLen()))
	}
	e := bridge.Edge{Port: s.VXLANPort, Networks: rule.Key(networks), Sealed: rule.Key(encrypted), Mesh: rule.Key(mesh), Gateways: rule.Key(gateways)}
	e.Multicast = rule.Key(s.relayedSubnets())
	if len(gateways) > 0 {
		e.Resolver = s.resolver()
	}
	return e
}

// wantForwarded accepts containers' packets if iptables drops forwarded packets by default.
func wantForwarded(w object.Set, s State, host hostInfo) {
	for _, v6 := range s.families() {
		if host.forwardingOf(v6) == firewall.ForwardingDocker {
			w[object.Accept{V6: v6}] = firewall.AcceptsForwarded
		}
	}
}

// wantTunnelRoutes adds the routes to other nodes and their containers.
func wantTunnelRoutes(w object.Set, s State, host hostInfo) {
	w[object.Arrive{}] = host.tunnel
	w[object.TunnelMTU{}] = tunnelMTU(s, host)
	for _, n := range s.Networks {
		for _, subnet := range n.Subnets {
			r := link.SubnetRule(netip.Prefix{}, subnet.Masked())
			if !n.Mesh { // for all other senders these are addresses outside
				r.From = r.To
				w[object.Rule{Rule: link.ErrorsRule(r.V6)}] = object.Present{} // for the refusals of network policy
			}
			w[object.Rule{Rule: r}] = object.Present{}
			switch {
			case !n.Mesh:
				w[object.Hop{Key: link.HopKey{Table: link.Table, To: subnet.Masked()}}] = link.Hop{}
			case !n.encrypted():
				wantReturnRoutes(w, s, n.VNI, subnet.Addr().Is6(), host)
			}
		}
	}
	hop := remoteHops(s, host)
	for _, e := range s.Endpoints {
		if h, ok := hop(e); ok {
			w[object.HopTo(e.Addr)] = h
		}
	}
	for _, p := range s.Peers {
		if p.Addr.IsValid() {
			mark := host.marks[tunnelAddr(p.Addr)]
			if !p.pair.sealed() {
				w[object.Node{Addr: tunnelAddr(p.Addr)}] = mark
			}
			if p.pair.usesWireGuard() {
				w[object.Node{Addr: insideAddr(p.ID)}] = mark
			}
			if !p.Down && !p.Silent {
				w[object.Up{Mark: mark}] = object.Present{}
			}
		}
	}
}

// remoteHops returns a function that gives the route to a container of another node. It gives none if the packets must be encrypted and
// there is no key for the node yet. A mesh network that is itself encrypted needs DriverEBPF, since the rules cannot tell it from others.
func remoteHops(s State, host hostInfo) func(Endpoint) (link.Hop, bool) {
	networks, peers := s.networksByVNI(), s.peersByAddr()
	return func(e Endpoint) (link.Hop, bool) {
		p, known := peers[e.Node]
		switch n := networks[e.VNI]; {
		case !known || !e.Node.IsValid() || n.encrypted() && n.Mesh:
			return link.Hop{}, false
		case n.bare(p):
			return link.Hop{Ifindex: host.deviceTo(p), Sealed: true}, host.deviceTo(p) != 0
		}
		return host.tunnelTo(s, p, e.VNI), true
	}
}

// wantReturnRoutes routes answers to connections that entered the cluster at another node back to that node.
func wantReturnRoutes(w object.Set, s State, vni uint32, v6 bool, host hostInfo) {
	everywhere := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	if v6 {
		everywhere = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	for _, p := range s.Peers {
		if !p.Addr.IsValid() {
			continue
		}
		mark := host.marks[tunnelAddr(p.Addr)]
		w[object.Rule{Rule: link.MarkRule(v6, mark)}] = object.Present{}
		w[object.Hop{Key: link.HopKey{Table: mark, To: everywhere}}] = host.tunnelTo(s, p, vni)
	}
}

// tunnelTo returns the route of a network through the tunnel to a peer, which may be inside WireGuard.
func (h hostInfo) tunnelTo(s State, p Peer, vni uint32) link.Hop {
	hop := link.Hop{Ifindex: h.tunnel, Node: tunnelAddr(p.Addr), VNI: vni}
	switch {
	case p.pair.Encrypts:
		hop.From, hop.Node = insideAddr(s.ID), insideAddr(p.ID)
	case h.source.BitLen() == p.Addr.BitLen():
		hop.From = h.source
	}
	return hop
}

// tunnelAddr returns the address of a node without its zone, which the kernel's routes and rules do not have. With a
// zone, they would seem to be missing, and be put back again and again.
func tunnelAddr(node netip.Addr) netip.Addr { return node.WithZone("") }

// wantBridgePort adds what one container needs. Like wantEBPFPort, it replaces a remote route with the same address.
func wantBridgePort(w object.Set, s State, p port) {
	mac, err := parseMAC(p.MAC)
	if err != nil {
		return // Attach has checked it
	}
	for _, a := range p.Addrs {
		w[object.Source{Source: bridge.Source{Device: link.HostName(p.ID), MAC: mac, Addr: a.Addr()}}] = object.Present{}
		w[object.Neighbour{Key: link.Neighbour{Ifindex: p.ifindex, Addr: a.Addr()}}] = mac
		w[object.HopTo(a.Addr())] = link.Hop{Ifindex: p.ifindex, Source: s.gatewayFor(p.VNI, a)}
		if p.isolated {
			w[object.Isolate{Addr: a.Addr()}] = object.Present{}
		}
	}
	w[object.NoARP{ID: p.ID}] = mac
	w[object.Port{ID: p.ID}] = object.Present{}
}
