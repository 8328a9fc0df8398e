package wellknown

import (
	"encoding/binary"
	"net/netip"
)

// RelayProtocol is the IP protocol of the multicast relay inside WireGuard. It is one for experiments (RFC 3692), and IPPROTO_RELAY in
// overlay/datapath/bpf/multicast.h.
const RelayProtocol = 253

// The hop limit tells the relay's packets from the probes between nodes, which have the same protocol.
const (
	RelayHopLimit = 1
	ProbeHopLimit = 2
)

// Groups returns the destinations that stand for several hosts on any link: multicast, and the limited broadcast address.
func Groups() []netip.Prefix {
	return []netip.Prefix{netip.MustParsePrefix("224.0.0.0/4"), netip.MustParsePrefix("255.255.255.255/32"), netip.MustParsePrefix("ff00::/8")}
}

// Broadcast returns the broadcast address of a subnet. It is invalid for IPv6 and for subnets that are too small to have one (RFC 3021).
func Broadcast(subnet netip.Prefix) netip.Addr {
	if !subnet.Addr().Is4() || subnet.Bits() > 30 {
		return netip.Addr{}
	}
	a := subnet.Addr().As4()
	binary.BigEndian.PutUint32(a[:], binary.BigEndian.Uint32(a[:])|^uint32(0)>>subnet.Bits())
	return netip.AddrFrom4(a)
}

// IsGroup reports whether a destination is multicast or broadcast on a link with these subnets.
func IsGroup(to netip.Addr, subnets ...netip.Prefix) bool {
	for _, s := range subnets {
		if to == Broadcast(s) {
			return true
		}
	}
	return to.IsMulticast() && !to.Is4In6() || to == netip.AddrFrom4([4]byte{255, 255, 255, 255})
}
