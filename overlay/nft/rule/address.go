package rule

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftbatch"
)

// Addr is the place of an IP address in a packet.
type Addr int

// The addresses of a packet, and those of the packet that an ICMP error quotes.
const (
	Source Addr = iota
	Destination
	QuotedSource
	QuotedDestination
)

// Load loads the address into the register.
func (a Addr) Load(v6 bool) *expr.Payload {
	const source4, source6, icmpHeader = 12, 8, 8
	p := &expr.Payload{DestRegister: Register, Base: expr.PayloadBaseNetworkHeader, Offset: source4, Len: net.IPv4len}
	if v6 {
		p.Offset, p.Len = source6, net.IPv6len
	}
	if a == Destination || a == QuotedDestination {
		p.Offset += p.Len
	}
	if a == QuotedSource || a == QuotedDestination {
		p.Base, p.Offset = expr.PayloadBaseTransportHeader, icmpHeader+p.Offset
	}
	return p
}

// QuotedServer loads the QuotedDestination of an ICMP error in the direction Reply, from connection tracking: ct reply ip saddr. Bytes of
// the packet have no type, so nft cannot load a saved rule that looks them up in a set of addresses. The library cannot read this rule.
func QuotedServer(v6 bool, register uint32) expr.Any {
	return nftbatch.CtAddress(Reply, expr.CtKeySRC, v6, register)
}

// AddrType returns the type of addresses in sets.
func AddrType(v6 bool) nftables.SetDatatype {
	if v6 {
		return nftables.TypeIP6Addr
	}
	return nftables.TypeIPAddr
}

// Within matches an address in a subnet.
func Within(s netip.Prefix, a Addr) []expr.Any {
	return Compare(a.Load(s.Addr().Is6()), expr.CmpOpEq, s)
}

// NotWithin matches an address outside a subnet.
func NotWithin(s netip.Prefix, a Addr) []expr.Any {
	return Compare(a.Load(s.Addr().Is6()), expr.CmpOpNeq, s)
}

// Inside is like Within, for a table of both IP versions.
func Inside(s netip.Prefix, a Addr) []expr.Any {
	return append(IsFamily(s.Addr().Is6()), Within(s, a)...)
}

// Compare compares the network part of the address in a field with that of a subnet.
func Compare(field *expr.Payload, op expr.CmpOp, s netip.Prefix) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: field.Base, Offset: field.Offset, Len: field.Len},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: field.Len, Mask: net.CIDRMask(s.Bits(), s.Addr().BitLen()), Xor: make([]byte, field.Len)},
		&expr.Cmp{Op: op, Register: 1, Data: s.Masked().Addr().AsSlice()},
	}
}

// SetAddr replaces an address of the IP header, and updates the checksums.
func SetAddr(to netip.Addr, a Addr) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: Register, Data: to.AsSlice()}, WriteAddr(to.Is6(), a)}
}

// WriteAddr is like SetAddr, for the address in the register.
func WriteAddr(v6 bool, a Addr) *expr.Payload {
	const checksum4 = 10 // offset in the IPv4 header (RFC 791)
	set := a.Load(v6)
	set.OperationType, set.DestRegister, set.SourceRegister, set.CsumFlags = expr.PayloadWrite, 0, Register, unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR
	set.CsumType = nftbatch.CsumOnlyFlags
	if !v6 {
		set.CsumType, set.CsumOffset = expr.CsumTypeInet, checksum4
	}
	return set
}

// Key returns the list as one comparable value. Prefixes reads it.
func Key(subnets []netip.Prefix) string {
	var names []string
	for _, s := range subnets {
		names = append(names, s.Masked().String())
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// Prefixes returns the list of a Key. It ignores invalid parts.
func Prefixes(key string) []netip.Prefix {
	var out []netip.Prefix
	for s := range strings.FieldsSeq(key) {
		if p, err := netip.ParsePrefix(s); err == nil {
			out = append(out, p)
		}
	}
	return out
}
