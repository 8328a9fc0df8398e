// Package hostroute recognises the routes of a machine that are too wide to show which addresses are in use. The
// overlay, the subnet allocator and the doctor command share this rule.
package hostroute

import "net/netip"

// Wide reports whether a route to p says little about which addresses are in use, because it covers all or much of a private range.
// VPNs and some clouds set such routes: 0.0.0.0/1, 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, fd00::/8.
func Wide(p netip.Prefix) bool {
	const wide4, wide6 = 12, 16
	if p.Addr().Is4() {
		return p.Bits() <= wide4 || p == netip.MustParsePrefix("192.168.0.0/16")
	}
	return p.Bits() <= wide6
}
