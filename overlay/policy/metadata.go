package policy

import (
	"net/netip"
	"slices"
)

// metadata has the addresses at which clouds hand out the credentials of a machine.
var metadata = []netip.Addr{
	netip.MustParseAddr("169.254.169.254"),   // nearly all clouds
	netip.MustParseAddr("fd00:ec2::254"),     // AWS
	netip.MustParseAddr("169.254.170.2"),     // AWS ECS
	netip.MustParseAddr("fd20:ce::254"),      // Google
	netip.MustParseAddr("168.63.129.16"),     // Azure's WireServer
	netip.MustParseAddr("100.100.100.200"),   // Alibaba
	netip.MustParseAddr("169.254.0.23"),      // Tencent
	netip.MustParseAddr("169.254.42.42"),     // Scaleway
	netip.MustParseAddr("fd00:42::42"),       // Scaleway
	netip.MustParseAddr("fd00:a9fe:a9fe::1"), // Akamai (Linode)
}

// MetadataServices returns the addresses of the metadata services of clouds.
func MetadataServices() []netip.Addr { return slices.Clone(metadata) }

// IsMetadata reports whether an address is one of MetadataServices.
func IsMetadata(a netip.Addr) bool { return slices.Contains(metadata, a) }

// MetadataOpenPorts returns the ports that stay open there. Some clouds serve DNS and time at the same addresses.
func MetadataOpenPorts() []Ports {
	const dns, ntp = 53, 123
	return []Ports{Port(TCP, dns), Port(UDP, dns), Port(UDP, ntp)}
}

// Metadata returns the metadata services that the rules open. As for a restricted range, no wider range and no name counts.
func (s Side) Metadata() (out []netip.Addr) {
	for _, r := range s.Rules {
		if p := r.Peer.Range; p.IsSingleIP() && IsMetadata(p.Addr()) {
			out = append(out, p.Addr())
		}
	}
	return out
}

// With returns the value of a label that allows an address, and all that the side allows.
func (s Side) With(a netip.Addr) string {
	rules := slices.Clip(s.Rules)
	if !s.Closed {
		rules = []Rule{{Peer: Peer{Kind: Any}}}
	}
	return Format(append(rules, Rule{Peer: Peer{Kind: Range, Range: netip.PrefixFrom(a, a.BitLen())}}))
}
