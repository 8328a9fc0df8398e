package bridge

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
)

// PutIsolated denies a container all external access. a is its address on the mesh network.
func PutIsolated(a netip.Addr) error {
	return changeSets(isolatedElement(a), (*nftables.Conn).SetAddElements)
}

// DeleteIsolated reverts PutIsolated.
func DeleteIsolated(a netip.Addr) error {
	return changeSets(isolatedElement(a), (*nftables.Conn).SetDeleteElements)
}

// Isolated lists the addresses of containers without external access.
func Isolated() ([]netip.Addr, error) {
	all, err := readSets(setIsolated4, setIsolated6)
	if err != nil {
		return nil, err
	}
	var out []netip.Addr
	for _, e := range slices.Concat(all[setIsolated4], all[setIsolated6]) {
		if a, ok := netip.AddrFromSlice(e.Key); ok {
			out = append(out, a)
		}
	}
	return out, nil
}

func isolatedElement(a netip.Addr) elements {
	set := setIsolated4
	if a.Is6() {
		set = setIsolated6
	}
	return elements{set: {{Key: a.AsSlice()}}}
}
