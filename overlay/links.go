package overlay

import (
	"context"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/probe"
)

// These types describe the probes of Overlay.Probe.
type (
	// Link is a way between this node and a peer: the tunnel, or WireGuard.
	Link = probe.Link
	// ProbePlan describes the probes to send.
	ProbePlan = probe.Plan
	// ProbeResult is what they have found out about a Link.
	ProbeResult = probe.Result
	// ProbeTally counts one kind of them.
	ProbeTally = probe.Tally
)

// UsedLink is a Link that containers' packets take.
type UsedLink struct {
	Link
	// ID is that of the peer.
	ID string
	// Transport is TransportDirect if the tunnel only has the packets that cannot be sent directly.
	Transport Transport
	// MTU is the largest packet that containers cause between the two machines, in bytes.
	MTU int
	// Port is the UDP port of the peer that the packets go to.
	Port uint16
}

// Links returns the links in use as of the last reconcile. The caller must not modify the result.
func (o *Overlay) Links() []UsedLink {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.links
}

// Probe sends probes, to which peers respond while their Run runs. It returns when ctx ends, or when all responses have arrived.
func (o *Overlay) Probe(ctx context.Context, p ProbePlan) (map[Link]ProbeResult, error) {
	return o.responder.Exchange(ctx, p)
}

// UsableMTU searches for the largest packet that passes between this machine and a peer in both directions, in bytes. It is zero if
// no packet does.
func (o *Overlay) UsableMTU(ctx context.Context, l Link) (int, error) {
	size, err := o.responder.UsableSize(ctx, l)
	if size > 0 && l.Encrypted {
		o.mu.Lock()
		defer o.mu.Unlock()
		size += o.desired().peersByAddr()[l.Peer].wireGuardOverhead()
	}
	return size, err
}

// setResponder updates the responder's routes, and the links. o.mu is held.
func (o *Overlay) setResponder(s State, host hostInfo) error {
	routes := probe.Routes{
		Local: s.Local.WithZone(""), Tunnel: probe.Tunnel{Device: host.tunnel, Port: s.VXLANPort, Source: host.source},
		Peers: make(map[netip.Addr]probe.Peer, len(s.Peers)),
	}
	if o.cfg.Driver != DriverBridge {
		routes.Tunnel.Loopback = host.loopback
	}
	widest := s.widestNetwork(TransportVXLAN)
	for _, p := range s.Peers {
		routes.Peers[p.Addr.WithZone("")] = probe.Peer{Addr: p.Addr, MTU: widest.limitMTU(host.paths[p.Addr].MTU), Encrypts: p.pair.Encrypts}
	}
	o.links = tunnelLinks(s, host)
	if s.needsWireGuard() {
		o.links = append(o.links, addWireGuard(&routes, s, host)...)
	}
	return o.responder.Set(routes)
}

// widestNetwork returns a network with the largest MTU among those that take the tunnel, or WireGuard. A user who has lowered the MTU of
// all networks to what the path carries has no fault.
func (s State) widestNetwork(way Transport) Network {
	widest := Network{Transport: way}
	all := way == TransportWireGuard && slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.pair.usesWireGuard() })
	for _, n := range s.Networks {
		switch {
		case !all && n.encrypted() != (way == TransportWireGuard):
		case n.MTU == 0:
			return Network{Transport: way}
		default:
			widest.MTU = max(widest.MTU, n.MTU)
		}
	}
	return widest
}

// tunnelLinks returns the links to the peers to which this node sends packets that are not encrypted.
func tunnelLinks(s State, host hostInfo) (links []UsedLink) {
	if host.tunnel == 0 {
		return nil
	}
	everywhere, shared := !s.mesh().encrypted(), map[netip.Addr]bool{}
	if !everywhere {
		for _, e := range s.Endpoints {
			shared[e.Node] = shared[e.Node] || !s.network(e.VNI).encrypted()
		}
	}
	widest := s.widestNetwork(TransportVXLAN)
	for _, p := range s.Peers {
		if !p.Addr.IsValid() || p.pair.Encrypts || !everywhere && !shared[p.Addr] {
			continue
		}
		l := UsedLink{Link{Peer: p.Addr.WithZone("")}, p.ID, TransportVXLAN, widest.limitMTU(host.paths[p.Addr].MTU), s.VXLANPort}
		if host.direct(p) {
			l.Transport = TransportDirect
		}
		links = append(links, l)
	}
	return links
}

// addWireGuard adds the devices and sessions of WireGuard to the routes, and returns their links.
func addWireGuard(routes *probe.Routes, s State, host hostInfo) (links []UsedLink) {
	routes.WireGuard = probe.WireGuard{MTU: innerMTU(s, host, s.widestNetwork(TransportWireGuard)), Inside: insideAddr6(s.ID)}
	for _, d := range host.wireguard {
		routes.WireGuard.Devices = append(routes.WireGuard.Devices, d.ifindex)
	}
	for _, p := range s.encryptedPeers() {
		at := p.Addr.WithZone("")
		peer := routes.Peers[at]
		peer.Device, peer.Inside = host.deviceTo(p), insideAddr6(p.ID)
		routes.Peers[at] = peer
		if peer.Device != 0 && at.IsValid() {
			mtu := routes.WireGuard.MTU + p.wireGuardOverhead()
			links = append(links, UsedLink{Link{Peer: at, Encrypted: true}, p.ID, TransportWireGuard, mtu, host.portOf(p, peer.Device)})
		}
	}
	return links
}
