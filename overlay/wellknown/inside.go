package wellknown

import (
	"hash/fnv"
	"net/netip"
)

// InsidePrefix returns the range of the addresses that nodes have inside WireGuard. It is reserved (RFC 1112, section 4), so networks
// of users do not have it. It is IPv4, which every kernel has, and which works with any MTU.
func InsidePrefix() netip.Prefix { return netip.PrefixFrom(netip.AddrFrom4([4]byte{240}), 4) }

// IsInside reports whether an address is in InsidePrefix.
func IsInside(a netip.Addr) bool { return InsidePrefix().Contains(a.Unmap()) }

// InsideAddr returns the address of a node inside WireGuard. It is a hash of the node's ID, so managers must check that it is unique.
func InsideAddr(nodeID string) netip.Addr {
	digest := fnv.New64a()
	digest.Write([]byte(nodeID))
	n := digest.Sum64() % (15 << 24) // 255.0.0.0/8 has the broadcast address
	return netip.AddrFrom4([4]byte{240 + byte(n>>24), byte(n >> 16), byte(n >> 8), byte(n)})
}
