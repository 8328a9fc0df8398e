package ipam

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"net/netip"
)

// Errors of allocations and reservations. They are wrapped in an error that names the subnet or the address.
var (
	// ErrExhausted means that no address is free until one is released.
	ErrExhausted = errors.New("no free address")
	// ErrInUse means that the address or the subnet is already allocated.
	ErrInUse = errors.New("already in use")
	// ErrOutside means that the address is not in the subnet, or is not a host address (such as the network or
	// broadcast address).
	ErrOutside = errors.New("outside of the subnet")
	// ErrNoPool means that no pool has a free subnet.
	ErrNoPool = errors.New("no free subnet in the address pools")
)

const wordBits = 64

// Subnet allocates the addresses of one prefix, IPv4 or IPv6.
type Subnet struct {
	prefix  netip.Prefix
	gateway netip.Addr
	// dynamic is the configured range. It is invalid if the whole prefix is used.
	dynamic netip.Prefix
	// first and last are the bounds of Allocate, as offsets into the prefix.
	first, last uint64
	next        uint64
	words       map[uint64]uint64
	// far holds reserved addresses whose offsets do not fit into a uint64.
	far  map[netip.Addr]struct{}
	used int
	// busy counts the used addresses between first and last.
	busy uint64
}

// SubnetConfig describes a subnet.
type SubnetConfig struct {
	Prefix netip.Prefix
	// Gateway is reserved. The default is the first host address.
	Gateway netip.Addr
	// Range, if set, limits the addresses that Allocate returns. Reserve accepts any host address of the prefix.
	Range netip.Prefix
	// Reserved are auxiliary addresses that are in use elsewhere.
	Reserved []netip.Addr
}

// NewSubnet returns a subnet in which only the gateway and the reserved addresses are in use.
func NewSubnet(c SubnetConfig) (*Subnet, error) {
	if !c.Prefix.IsValid() {
		return nil, errors.New("ipam: the subnet is not a valid prefix")
	}
	s := &Subnet{
		prefix: c.Prefix.Masked(),
		words:  map[uint64]uint64{},
		far:    map[netip.Addr]struct{}{},
	}
	s.first, s.last = hosts(s.prefix)
	if err := s.applyRange(c.Range); err != nil {
		return nil, err
	}
	s.next = s.first
	s.gateway = c.Gateway
	if !s.gateway.IsValid() {
		first, _ := hosts(s.prefix)
		s.gateway = s.addr(first)
	}
	for _, a := range append([]netip.Addr{s.gateway}, c.Reserved...) {
		if err := s.Reserve(a); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Subnet) applyRange(r netip.Prefix) error {
	if !r.IsValid() {
		return nil
	}
	r = r.Masked()
	s.dynamic = r
	if r.Bits() < s.prefix.Bits() || !s.prefix.Contains(r.Addr()) {
		return fmt.Errorf("ipam: range %s: %w %s", r, ErrOutside, s.prefix)
	}
	low, ok := s.offset(r.Addr())
	if !ok {
		return fmt.Errorf("ipam: range %s begins too far into %s", r, s.prefix)
	}
	s.first = max(s.first, low)
	if span := size(r); span-1 < math.MaxUint64-low {
		s.last = min(s.last, low+span-1)
	}
	if s.first > s.last {
		return fmt.Errorf("ipam: range %s: %w (it has only addresses that no host may have)", r, ErrExhausted)
	}
	return nil
}

// String returns the prefix, and the range if one is configured.
func (s *Subnet) String() string {
	if s.dynamic.IsValid() {
		return fmt.Sprintf("%s, range %s", s.prefix, s.dynamic)
	}
	return s.prefix.String()
}

// Prefix returns the subnet's prefix with the host bits cleared.
func (s *Subnet) Prefix() netip.Prefix { return s.prefix }

// Gateway returns the address reserved for the gateway.
func (s *Subnet) Gateway() netip.Addr { return s.gateway }

// Used returns the number of addresses in use, including the gateway and reserved addresses.
func (s *Subnet) Used() int { return s.used }

// Usage returns how many addresses of the allocation range are in use, and the size of that range. The gateway
// and reserved addresses count if they are within it.
func (s *Subnet) Usage() (taken, of uint64) {
	return s.busy, s.last - s.first + 1
}

// Resume makes Allocate continue after a, as if a had been allocated last. Call it after rebuilding a subnet, so
// that released addresses are not reused early.
func (s *Subnet) Resume(a netip.Addr) {
	if !s.prefix.Contains(a) {
		return
	}
	if off, ok := s.offset(a); ok && off >= s.first && off < s.last {
		s.next = off + 1
	}
}

// Allocate allocates the next free address. It returns ErrExhausted if there is none.
func (s *Subnet) Allocate() (netip.Addr, error) {
	taken, of := s.Usage()
	if taken == of { // the range is full, so skip the search
		return netip.Addr{}, fmt.Errorf("subnet %s: %w (%d of %d in use)", s.prefix, ErrExhausted, taken, of)
	}
	off, ok := s.find(s.next, s.last)
	if !ok {
		off, _ = s.find(s.first, s.next)
	}
	s.mark(off)
	if s.next = off + 1; off >= s.last {
		s.next = s.first
	}
	return s.addr(off), nil
}

// find returns the first free offset in [from, to].
func (s *Subnet) find(from, to uint64) (uint64, bool) {
	if from > to {
		return 0, false
	}
	for w := from / wordBits; w <= to/wordBits; w++ {
		word := s.words[w]
		if w == from/wordBits {
			word |= 1<<(from%wordBits) - 1 // ignore offsets below from
		}
		if word == math.MaxUint64 {
			continue
		}
		off := w*wordBits + uint64(bits.TrailingZeros64(^word))
		return off, off <= to
	}
	return 0, false
}

// Reserve allocates the given address. It fails with ErrInUse or ErrOutside.
func (s *Subnet) Reserve(a netip.Addr) error {
	if !s.usable(a) {
		return fmt.Errorf("address %s: %w %s", a, ErrOutside, s.prefix)
	}
	if s.Taken(a) {
		return fmt.Errorf("address %s of subnet %s: %w", a, s.prefix, ErrInUse)
	}
	if off, ok := s.offset(a); ok {
		s.mark(off)
	} else {
		s.far[a] = struct{}{}
		s.used++
	}
	return nil
}

// Release frees an address. It does nothing if the address is not in use.
func (s *Subnet) Release(a netip.Addr) {
	if !s.Taken(a) {
		return
	}
	s.used--
	off, ok := s.offset(a)
	if !ok {
		delete(s.far, a)
		return
	}
	if off >= s.first && off <= s.last {
		s.busy--
	}
	w := off / wordBits
	if s.words[w] &^= 1 << (off % wordBits); s.words[w] == 0 {
		delete(s.words, w)
	}
}

// Taken reports whether the address is in this subnet and in use.
func (s *Subnet) Taken(a netip.Addr) bool {
	if !s.prefix.Contains(a) {
		return false
	}
	off, ok := s.offset(a)
	if !ok {
		_, ok = s.far[a]
		return ok
	}
	return s.words[off/wordBits]&(1<<(off%wordBits)) != 0
}

func (s *Subnet) usable(a netip.Addr) bool {
	if !s.prefix.Contains(a) {
		return false
	}
	first, last := hosts(s.prefix)
	off, ok := s.offset(a)
	return !ok || off >= first && off <= last
}

func (s *Subnet) mark(off uint64) {
	s.words[off/wordBits] |= 1 << (off % wordBits)
	s.used++
	if off >= s.first && off <= s.last {
		s.busy++
	}
}

// offset returns the distance of an address from the start of the prefix. It returns false if that does not fit
// into a uint64 (IPv6 prefixes shorter than /64).
func (s *Subnet) offset(a netip.Addr) (uint64, bool) {
	high, low := split(a)
	baseHigh, baseLow := split(s.prefix.Addr())
	return low - baseLow, high == baseHigh
}

func (s *Subnet) addr(off uint64) netip.Addr {
	high, low := split(s.prefix.Addr())
	return join(high, low+off, s.prefix.Addr().Is4())
}

// hosts returns the offsets of the first and the last host address of a prefix. In IPv4 this excludes the
// network and the broadcast address (RFC 1122 3.2.1.3), which a /31 does not have (RFC 3021). In IPv6 it
// excludes the subnet-router anycast address (RFC 4291 2.6.1).
func hosts(p netip.Prefix) (first, last uint64) {
	last = size(p) - 1
	switch {
	case last <= 1:
		return 0, last
	case p.Addr().Is4():
		return 1, last - 1
	default:
		return 1, last
	}
}

// size returns the number of addresses in a prefix, capped at math.MaxUint64.
func size(p netip.Prefix) uint64 {
	host := p.Addr().BitLen() - p.Bits()
	if host >= wordBits {
		return math.MaxUint64
	}
	return 1 << host
}

func split(a netip.Addr) (high, low uint64) {
	if a.Is4() {
		b := a.As4()
		return 0, uint64(binary.BigEndian.Uint32(b[:]))
	}
	b := a.As16()
	return binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])
}

func join(high, low uint64, is4 bool) netip.Addr {
	if is4 {
		var b [4]byte
		binary.BigEndian.PutUint32(b[:], uint32(low))
		return netip.AddrFrom4(b)
	}
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], high)
	binary.BigEndian.PutUint64(b[8:], low)
	return netip.AddrFrom16(b)
}
