package ipvs

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
)

// Sizes of the lookup table. They are primes, so that every step size visits all entries. With up
// to a hundred backends, their shares in MaglevTable differ by about one percent.
const (
	tinyTable  = 509
	smallTable = 4093
	largeTable = 65521
)

// MaglevTable returns Maglev's lookup table, which maps hashes to indexes of backends (section 3.4 of
// the paper). It depends on the backends' addresses, ports and weights, not on their order.
func MaglevTable(backends []Backend) []int {
	if len(backends) == 0 {
		return nil
	}
	size := smallTable
	if len(backends) > 100 {
		size = largeTable
	}
	return fillTable(backends, size)
}

// fillTable returns a lookup table for at least one backend. size must be a prime.
func fillTable(backends []Backend, size int) []int {
	order := make([]int, len(backends))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return compareBackends(backends[a], backends[b]) })
	at, step := make([]int, len(backends)), make([]int, len(backends))
	for i, b := range backends {
		at[i], step[i] = permutation(b, size)
	}
	table := make([]int, size)
	for i := range table {
		table[i] = -1
	}
	for filled := 0; ; {
		for _, i := range order {
			for range max(backends[i].Weight, 1) {
				for table[at[i]] >= 0 {
					at[i] = (at[i] + step[i]) % size
				}
				table[at[i]] = i
				if filled++; filled == size {
					return table
				}
			}
		}
	}
}

// permutation returns the first entry that a backend prefers, and the step to the next one.
func permutation(b Backend, size int) (at, step int) {
	h := fnv.New128a()
	addr := b.Addr.As16()
	_, _ = h.Write(addr[:])
	_, _ = h.Write(binary.BigEndian.AppendUint16(nil, b.Port))
	sum := h.Sum(nil)
	return int(mix(binary.BigEndian.Uint64(sum)) % uint64(size)), int(mix(binary.BigEndian.Uint64(sum[8:]))%uint64(size-1)) + 1
}

// mix spreads the bits of neighbouring addresses (the finalizer of MurmurHash3).
func mix(x uint64) uint64 {
	x = (x ^ x>>33) * 0xff51afd7ed558ccd
	x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
