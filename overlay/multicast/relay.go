package multicast

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/wellknown"
)

// The reasons for dropped packets. The first ones are also those of datapath/drops.go.
const (
	dropUnsupported  = "multicast"
	dropForged       = "forged-address"
	dropNotEncrypted = "not-encrypted"
	dropUnknown      = "no-endpoint"
	dropLimit        = "multicast-limit"
	dropPolicy       = "multicast-policy"
	dropLost         = "multicast-lost"
)

// output sends packets without blocking.
type output interface {
	// toDevice sends an IP packet with the given destination on a device.
	toDevice(ifindex int, to netip.Addr, packet []byte) error
	// toTunnel sends a UDP datagram. If from is unset, the routes choose the source.
	toTunnel(from netip.Addr, to netip.AddrPort, datagram []byte) error
}

// relay decides where packets go. Its methods for packets may be called concurrently.
type relay struct {
	out   output
	table atomic.Pointer[table]

	mu      sync.Mutex
	dropped map[string]uint64
	// limited is the last sender that has exceeded Limit.
	limited netip.Addr
}

func newRelay(out output) *relay {
	r := &relay{out: out, dropped: map[string]uint64{dropLimit: 0, dropPolicy: 0, dropLost: 0}}
	r.table.Store(&table{state: state{Cluster: &overlay.RelayCluster{}}})
	return r
}

// set replaces the state, and returns its table.
func (r *relay) set(s state) *table {
	t := r.table.Load().next(s)
	r.table.Store(t)
	return t
}

func (r *relay) drop(reason string, packets int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropped[reason] += uint64(packets)
}

func (r *relay) noteLimited(sender netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.limited = sender
}

func (r *relay) lastLimited() netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.limited
}

func (r *relay) drops() map[string]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.dropped)
}

// fromContainer handles a packet from a container's interface. It changes b.
func (r *relay) fromContainer(ifindex int, b []byte) {
	t := r.table.Load()
	c, known := t.locals[ifindex]
	p, ok := parse(b)
	if !known || !ok {
		r.drop(dropUnsupported, 1)
		return
	}
	g := t.segmentOf(member{c.VNI, p.to})
	own := g.here[ifindex]
	if own.Is6() && p.from.IsLinkLocalUnicast() { // networks carry no replies to such an address, and nobody knows whose it is
		p.setSource(own)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.admit(c.sender, g, &p, own, g.members-1) {
		p.completeChecksum()
		c.sent++
		r.deliver(t, g, &p)
		r.forward(t, g, &p, c.sent)
	}
}

// fromTunnel handles a part from the tunnel, which accepts only the cluster's nodes.
func (r *relay) fromTunnel(b []byte) { r.fromNode(netip.Addr{}, b) }

// fromWireGuard handles a part with its insideHeader. WireGuard has verified the source address.
func (r *relay) fromWireGuard(b []byte) {
	var p packet
	if len(b) >= ip6Header && p.parse6(b) && p.to == r.table.Load().Cluster.Inside {
		r.fromNode(p.from, p.payload)
	}
}

// fromNode handles a part of another relay, which it trusts no more than a container. inside is unset if it was not encrypted. The
// packet is never sent to a third node, so there are no loops.
func (r *relay) fromNode(inside netip.Addr, b []byte) {
	t := r.table.Load()
	part, ok := decodePart(b)
	c, known := t.remotes[part.sender]
	if !ok || !known {
		r.drop(dropUnknown, 1)
		return
	}
	g := t.segmentOf(part.sender)
	peer := t.Cluster.Encrypted[c.node]
	if inside.IsValid() && inside != peer.Inside || !inside.IsValid() && (g.Encrypted || peer.Sealed) {
		r.drop(dropNotEncrypted, 1)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p, ok := parse(c.assembly.add(part)); ok && r.admit(c.sender, g, &p, part.sender.addr, len(g.here)) {
		r.deliver(t, g, &p)
	}
}

// admit reports whether the sender with the address own may send a packet to so many containers. s.mu is held.
func (r *relay) admit(s *sender, g *segment, p *packet, own netip.Addr, receivers int) bool {
	switch {
	case !own.IsValid() || !wellknown.IsGroup(p.to, g.Subnets...):
		r.drop(dropUnsupported, 1)
	case p.from != own:
		r.drop(dropForged, 1)
	case !s.charge(p, receivers):
		r.drop(dropLimit, 1)
		r.noteLimited(own)
	case !s.fragments.follow(p):
		r.drop(dropLost, 1)
	default:
		return true
	}
	return false
}

// deliver sends a packet to the containers of this node.
func (r *relay) deliver(t *table, g *segment, p *packet) {
	for ifindex, to := range g.here {
		switch {
		case to == p.from: // its own kernel has made that copy
		case !t.allows(g.VNI, p, to):
			r.drop(dropPolicy, 1)
		case r.out.toDevice(ifindex, p.to, p.data) != nil:
			r.drop(dropLost, 1)
		}
	}
}

// forward sends a packet to each other node that has a container which may receive it.
func (r *relay) forward(t *table, g *segment, p *packet, number uint16) {
	room := g.MTU
	if g.Encrypted || len(t.Cluster.Encrypted) > 0 {
		room -= ip6Header
	}
	parts := split(member{g.VNI, p.from}, number, p.data, room)
	for node, members := range g.nodes {
		encrypted := g.Encrypted || t.Cluster.Encrypted[node].Always
		switch {
		case !slices.ContainsFunc(members, func(to netip.Addr) bool { return t.allows(g.VNI, p, to) }):
			r.drop(dropPolicy, len(members))
		case encrypted && t.Cluster.Encrypted[node].Ifindex == 0:
			r.drop(dropNotEncrypted, 1)
		case r.toNode(t.Cluster, node, encrypted, parts) != nil:
			r.drop(dropLost, 1)
		}
	}
}

func (r *relay) toNode(c *overlay.RelayCluster, node netip.Addr, encrypted bool, parts [][]byte) (err error) {
	peer := c.Encrypted[node]
	for _, part := range parts {
		if encrypted {
			err = r.out.toDevice(peer.Ifindex, peer.Inside, append(insideHeader(c.Inside, peer.Inside, len(part)), part...))
		} else {
			err = r.out.toTunnel(c.Source, netip.AddrPortFrom(node.Unmap(), c.Port), append(tunnelHeader(), part...))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
