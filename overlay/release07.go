package overlay

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it, and ProtectionKept.

import "net/netip"

// needsInside6 reports whether a peer may send the tunnel to this node's IPv6 address inside WireGuard, as release 0.7 does on an encrypted
// mesh network. A peer that was just upgraded does so too until its first state.
func needsInside6(s State, host hostInfo) bool {
	return s.mesh().encrypted() && HasIPv6() && innerMTU(s, host, Network{Transport: TransportWireGuard}) >= minMTU6
}

// sendsInside6 reports whether the tunnel inside WireGuard leads to the peer's IPv6 address.
func (p Peer) sendsInside6() bool { return !p.pair.Encrypts && p.Protection != ProtectionTrusted }

// insideEnds returns the addresses of the tunnel inside WireGuard to a peer.
func insideEnds(s State, p Peer) (from, to netip.Addr) {
	if p.sendsInside6() {
		return insideAddr6(s.ID), insideAddr6(p.ID)
	}
	return insideAddr(s.ID), insideAddr(p.ID)
}
