// Package internet distinguishes public IP addresses and DNS names from private ones.
package internet

import (
	"net/netip"
	"strings"

	"golang.org/x/net/publicsuffix"
)

// shared is the range of carriers' NAT and of Tailscale (RFC 6598), and tests that of labs (RFC 2544).
var shared, tests = netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("198.18.0.0/15")

// HasAddr reports whether the internet may have a route to an address.
func HasAddr(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !shared.Contains(a) && !tests.Contains(a)
}

// IsPrivateName reports whether a host name, which may be a wildcard, is outside of the public DNS. An address is no such name.
func IsPrivateName(host string) bool {
	if IsAddr(host) {
		return false
	}
	// Suffixes such as duckdns.org are not ICANN's either, but they have several labels.
	suffix, icann := publicsuffix.PublicSuffix(host)
	return !icann && !strings.Contains(suffix, ".") || !strings.Contains(strings.TrimPrefix(host, "*."), ".") ||
		strings.HasSuffix(host, ".home.arpa")
}

// IsAddr reports whether the host of a URL is an IP address.
func IsAddr(host string) bool {
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil
}
