package ipam

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/hostroute"
)

// A machine in a cloud has a route to its own subnet only, and reaches the rest of the cloud's network by its default route. That
// network is usually the /16 around the subnet, and networks that are peered with it are often next to it.
const (
	// NetworkBits is the prefix length of the network that an address probably belongs to.
	NetworkBits = 16
	// neighbourBits is that of the networks near it.
	neighbourBits = 12
)

// popular returns the part of DefaultRange that most private networks are in. Machines that join later are likely to be there.
func popular() netip.Prefix { return netip.MustParsePrefix("10.0.0.0/10") }

// IsDefault reports whether the IPv4 pools that a user configured leave all of DefaultRange to choose from. That is so if there is
// none, or only DefaultRange itself, which is the way to ask for another size of subnets.
func IsDefault(pools []netip.Prefix) bool {
	return !slices.ContainsFunc(pools, func(p netip.Prefix) bool { return p.Addr().Is4() && p.Masked() != DefaultRange() })
}

// InDefaultRange returns the networks in DefaultRange that the routes and addresses in used belong to, sorted. There are at most 256.
func InDefaultRange(used []netip.Prefix) []netip.Prefix { return widen(used, NetworkBits) }

// Margins returns lists of ranges that a subnet of DefaultRange should not overlap, if machines have the routes and addresses in used.
// The first list keeps the largest distance. Each further one is for when the one before leaves no room.
func Margins(used []netip.Prefix) [][]netip.Prefix {
	return [][]netip.Prefix{
		append(widen(used, neighbourBits), popular()),
		widen(Narrow(used), NetworkBits),
	}
}

// Narrow returns the prefixes that are not wide.
func Narrow(all []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(all), hostroute.Wide)
}

// widen returns the prefixes that are a part of DefaultRange, with a length of at most bits.
func widen(used []netip.Prefix, bits int) []netip.Prefix {
	var out []netip.Prefix
	all := DefaultRange()
	for _, p := range used {
		if p.Bits() > all.Bits() && all.Contains(p.Addr()) {
			out = append(out, netip.PrefixFrom(p.Addr(), min(p.Bits(), bits)).Masked())
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return slices.Compact(out)
}
