package machine

import (
	"encoding/binary"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
)

// meshSubnets yields the default ranges for the mesh network, in order of preference.
func meshSubnets(yield func(netip.Prefix) bool) {
	for b := 255; b >= 0; b-- {
		if !yield(netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(b)}), 16)) {
			return
		}
	}
}

// meshSubnetsOf yields ranges for the mesh network from the address pools that the user configured. A range is at most a quarter of its
// pool, and the last one comes first. Pools smaller than a /23 are skipped, since every task needs an address in the range.
func meshSubnetsOf(pools []netip.Prefix) iter.Seq[netip.Prefix] {
	const quarter, largest, smallest = 2, 16, 24
	return func(yield func(netip.Prefix) bool) {
		for _, pool := range pools {
			if !pool.Addr().Is4() || pool.Bits() >= smallest {
				continue
			}
			bits := min(max(pool.Bits()+quarter, largest), smallest)
			first := binary.BigEndian.Uint32(pool.Masked().Addr().AsSlice())
			for i := 1<<(bits-pool.Bits()) - 1; i >= 0; i-- {
				var a [4]byte
				binary.BigEndian.PutUint32(a[:], first+uint32(i)<<(32-bits))
				if !yield(netip.PrefixFrom(netip.AddrFrom4(a), bits)) {
					return
				}
			}
		}
	}
}

// FreeMeshSubnet returns a range for the mesh network that is far from this machine's addresses, resolvers and routes. It prefers a range
// from the address pools that the user configured. If chosen is valid, it returns chosen, or an error if one of Routes overlaps it.
func FreeMeshSubnet(chosen netip.Prefix, pools []netip.Prefix) (netip.Prefix, error) {
	if chosen.IsValid() {
		routes, err := Routes()
		for _, r := range routes {
			if r.Prefix.Overlaps(chosen) {
				return chosen, invalid("--mesh-subnet %s overlaps a route of this host: %s", chosen, r)
			}
		}
		return chosen, err
	}
	used, err := Used()
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("find a free range for the ingress network: %w", err)
	}
	return meshSubnetBeside(used, pools)
}

func meshSubnetBeside(used, pools []netip.Prefix) (netip.Prefix, error) {
	taken := ipam.Narrow(used)
	if ipam.IsDefault(pools) {
		pools = nil
	}
	if p, err := firstFree(meshSubnetsOf(pools), taken); err == nil {
		return p, nil
	}
	for _, margin := range ipam.Margins(used) {
		if p, err := firstFree(meshSubnets, slices.Concat(pools, margin)); err == nil {
			return p, nil
		}
	}
	return firstFree(meshSubnets, taken)
}

// CheckMeshSubnet returns an error if a range cannot be used for the mesh network. The zero value is valid.
func CheckMeshSubnet(p netip.Prefix) error {
	const largest, smallest = 8, 24
	if !p.IsValid() || p.Addr().Is4() && p == p.Masked() && p.Bits() >= largest && p.Bits() <= smallest {
		return nil
	}
	return fmt.Errorf("--mesh-subnet %s: must be an IPv4 range between a /%d and a /%d, such as 10.240.0.0/12", p, largest, smallest)
}

func firstFree(candidates iter.Seq[netip.Prefix], taken []netip.Prefix) (netip.Prefix, error) {
	for p := range candidates {
		if !slices.ContainsFunc(taken, p.Overlaps) {
			return p, nil
		}
	}
	return netip.Prefix{}, invalid("no /16 within 10.0.0.0/8 is free of this machine's routes and resolvers; choose a range for the ingress network with meshd --mesh-subnet")
}
