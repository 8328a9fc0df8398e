package overlay

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/link"
)

// Lower bounds of a container's MTU in bytes. If a path claims to be narrower than
// minMTU (RFC 791 requires every host to accept 576), the outer packets are fragmented
// instead. IPv6 does not work on a device below minMTU6 (RFC 8200, section 5).
const (
	minMTU  = 576
	minMTU6 = 1280
)

// innerMTU returns the MTU in bytes that fits into a network's transport to every peer. All
// containers of the node have the same, since the network's members may be anywhere.
func innerMTU(s State, host hostInfo, n Network) int {
	mtu := 0
	for _, p := range s.Peers {
		path, ok := host.paths[p.Addr]
		if !ok {
			continue
		}
		inner := n.limitMTU(path.MTU) - host.overhead(n, p)
		if mtu == 0 || inner < mtu {
			mtu = inner
		}
	}
	if mtu == 0 {
		mtu = n.limitMTU(host.mtu) - host.overhead(n, Peer{Addr: s.Local})
	}
	return max(mtu, minMTU)
}

// tunnelLimit is Overlay.TunnelLimit.
func tunnelLimit(s State, host hostInfo) int {
	n := s.mesh()
	overIPv6 := func(p Peer) bool { return !n.inside(p) && is6(p.Addr) }
	if !slices.ContainsFunc(s.Peers, overIPv6) {
		return 0
	}
	return innerMTU(s, host, n)
}

// tunnelMTU returns the tunnel device's MTU with DriverBridge.
func tunnelMTU(s State, host hostInfo) int {
	mtu := innerMTU(s, host, Network{Transport: TransportVXLAN, Mesh: true})
	if slices.Contains(s.families(), true) {
		mtu = max(mtu, minMTU6)
	}
	return mtu
}

// attachmentMTU returns the MTU of one container's interface.
func attachmentMTU(s State, host hostInfo, a Attachment) int {
	network := Network{Mesh: a.Mesh}
	if i := slices.IndexFunc(s.Networks, func(n Network) bool { return n.VNI == a.VNI }); i >= 0 {
		network = s.Networks[i]
	}
	mtu := innerMTU(s, host, network)
	for _, p := range a.Addrs {
		if is6(p.Addr()) {
			mtu = max(mtu, minMTU6)
		}
	}
	return mtu
}

// overhead returns how many bytes the network's transport adds to a packet to p.
func (h hostInfo) overhead(n Network, p Peer) int {
	switch {
	case n.bare(p):
		return p.wireGuardOverhead()
	case n.inside(p):
		return p.wireGuardOverhead() + vxlanOverhead(netip.IPv4Unspecified())
	case n.tunnelled() || !h.direct(p) || is6(p.Addr) && n.hasRouter(): // routed packets take the tunnel, which fragments only over IPv4
		return vxlanOverhead(p.Addr)
	}
	return 0
}

// wireGuardOverhead returns what WireGuard adds to a packet to the peer: its header 16, the authentication tag 16, UDP 8, and the outer
// IP header. With NAT it counts that of IPv6, as wg-quick does. This also leaves room for the PPPoE of a home router.
func (p Peer) wireGuardOverhead() int {
	const header = 16 + 16 + 8
	if len(p.Endpoints) > 0 {
		return header + link.IPHeader(netip.IPv6Unspecified())
	}
	return header + link.IPHeader(p.Addr)
}

// vxlanOverhead returns what VXLAN adds to a packet to a node (RFC 7348): inner Ethernet
// 14, VXLAN 8, UDP 8, and the outer IP header.
func vxlanOverhead(node netip.Addr) int { return 14 + 8 + 8 + link.IPHeader(node) }
