package nft

import (
	"net"
	"net/netip"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Directions of a connection in conntrack.
const (
	original = 0
	reply    = 1
)

// statusDNAT is IPS_DST_NAT and statusSNAT is IPS_SRC_NAT of a connection's status
// (linux/netfilter/nf_conntrack_common.h).
const statusDNAT, statusSNAT = 1 << 5, 1 << 4

// Registers of 4 bytes: a device's name takes four of them.
const (
	register    = unix.NFT_REG32_00
	afterName   = register + 4
	etherSource = 6
	etherSize   = 6
)

func accept() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}} }

func jump(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}}
}

func goTo(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}}
}

// back: return.
func back() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}} }

// discard drops packets without counting them.
func discard() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}} }

func drop() []expr.Any {
	return []expr.Any{&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop}}
}

// refuse drops packets, and answers with "network unreachable" (reject with icmpx no-route).
func refuse() []expr.Any {
	return []expr.Any{&expr.Counter{}, &expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_NO_ROUTE}}
}

// from: iifname <name>. A name that ends in a zero byte matches exactly, others match as a prefix.
func from(name string) []expr.Any { return named(expr.MetaKeyIIFNAME, name) }

// notFrom: iifname != <prefix>*.
func notFrom(prefix string) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: register},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: []byte(prefix)},
	}
}

// to: oifname <name>.
func to(name string) []expr.Any { return named(expr.MetaKeyOIFNAME, name) }

func named(key expr.MetaKey, name string) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: key, Register: register},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte(name)},
	}
}

// fromOthers and toOthers match devices that do not belong to the overlay.
func fromOthers() []expr.Any { return notOurs(expr.MetaKeyIIFNAME) }

func toOthers() []expr.Any { return notOurs(expr.MetaKeyOIFNAME) }

// toOurs matches packets that are not sent to lo, where the node's own addresses are.
func toOurs() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: register},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: []byte("lo\x00")},
	}
}

// fromOutside matches packets that the node has not sent to itself.
func fromOutside() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: register},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: []byte("lo\x00")},
	}
}

// isFamily: meta nfproto ipv4, or ipv6.
func isFamily(v6 bool) []expr.Any {
	proto := byte(unix.NFPROTO_IPV4)
	if v6 {
		proto = unix.NFPROTO_IPV6
	}
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: register},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte{proto}},
	}
}

// inside is like within, for a table of both IP versions.
func inside(s netip.Prefix, offset4, offset6 uint32) []expr.Any {
	return append(isFamily(s.Addr().Is6()), within(s, offset4, offset6)...)
}

// direction: ct direction <d>. Untracked packets have no direction and do not match.
func direction(d byte) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyDIRECTION, Register: register},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte{d}},
	}
}

// unrelated: ct state != related. An ICMP error can quote a connection that its sender has no part in.
func unrelated() []expr.Any {
	return append([]expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: register}}, anyOf(expr.CtStateBitRELATED, expr.CmpOpEq)...)
}

// related: ct state related.
func related() []expr.Any { return inState(expr.CtStateBitRELATED) }

// inState: ct state <bits>.
func inState(bits uint32) []expr.Any {
	return append([]expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: register}}, anyOf(bits, expr.CmpOpNeq)...)
}

// confirmed: ct status confirmed. It also matches ICMP errors about such a connection.
func confirmed() []expr.Any {
	const statusConfirmed = 1 << 3
	return append([]expr.Any{&expr.Ct{Key: expr.CtKeySTATUS, Register: register}}, anyOf(statusConfirmed, expr.CmpOpNeq)...)
}

// isIn: <field> @<set>.
func isIn(field *expr.Payload, set string) []expr.Any {
	return []expr.Any{field, &expr.Lookup{SourceRegister: register, SetName: set}}
}

// notIn: <field> != @<set>.
func notIn(field *expr.Payload, set string) []expr.Any {
	return []expr.Any{field, &expr.Lookup{SourceRegister: register, SetName: set, Invert: true}}
}

// transport loads bytes of the transport header.
func transport(offset, size uint32) *expr.Payload {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: size}
}

// quotesPacketTo matches ICMP errors about a packet to a subnet: @th,192,32 & <mask> == <subnet>; @th,256,128 for IPv6.
func quotesPacketTo(s netip.Prefix) []expr.Any {
	const icmpHeader = 8
	return compare(expr.CmpOpEq, s, expr.PayloadBaseTransportHeader, icmpHeader+destination4, icmpHeader+destination6)
}

// translated: ct status dnat.
func translated() []expr.Any {
	return append([]expr.Any{&expr.Ct{Key: expr.CtKeySTATUS, Register: register}}, anyOf(statusDNAT, expr.CmpOpNeq)...)
}

// anyOf compares the given bits of the register with zero.
func anyOf(bits uint32, op expr.CmpOp) []expr.Any { return masked(bits, op, 0) }

// masked compares the mask's bits of the register.
func masked(mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return []expr.Any{
		&expr.Bitwise{
			SourceRegister: register, DestRegister: register, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(mask), Xor: binaryutil.NativeEndian.PutUint32(0),
		},
		&expr.Cmp{Op: op, Register: register, Data: binaryutil.NativeEndian.PutUint32(value)},
	}
}

// udpPort: udp dport <port>, or sport, depending on the offset.
func udpPort(offset uint32, port uint16) []expr.Any {
	return portOf(unix.IPPROTO_UDP, offset, port)
}

// protocol: meta l4proto <number>.
func protocol(number byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: register},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte{number}},
	}
}

// notProtocol: meta l4proto != <number>.
func notProtocol(number byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: register},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: []byte{number}},
	}
}

// portOf matches a port of TCP or UDP, which have their ports at the same offsets.
func portOf(number byte, offset uint32, port uint16) []expr.Any {
	return append(protocol(number),
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: binaryutil.BigEndian.PutUint16(port)})
}

// Offsets of the addresses in the IP headers, in bytes.
const (
	source4, destination4 = 12, 16
	source6, destination6 = 8, 24
)

// within matches an address of the packet in a subnet.
func within(subnet netip.Prefix, offset4, offset6 uint32) []expr.Any {
	return compare(expr.CmpOpEq, subnet, expr.PayloadBaseNetworkHeader, offset4, offset6)
}

// compare compares the network part of an address, which is at one of the offsets from base, with that of a subnet.
func compare(op expr.CmpOp, subnet netip.Prefix, base expr.PayloadBase, offset4, offset6 uint32) []expr.Any {
	subnet = subnet.Masked()
	offset, size := offset4, uint32(net.IPv4len)
	if subnet.Addr().Is6() {
		offset, size = offset6, net.IPv6len
	}
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: base, Offset: offset, Len: size},
		&expr.Bitwise{
			SourceRegister: 1, DestRegister: 1, Len: size,
			Mask: net.CIDRMask(subnet.Bits(), subnet.Addr().BitLen()), Xor: make([]byte, size),
		},
		&expr.Cmp{Op: op, Register: 1, Data: subnet.Addr().AsSlice()},
	}
}

// setAddr replaces the address at one of the offsets of the IP header, and updates the checksums. For IPv6, the rule needs replaceRules.
func setAddr(a netip.Addr, offset4, offset6 uint32) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: register, Data: a.AsSlice()}, writeAddr(a.Is6(), offset4, offset6)}
}

// writeAddr is like setAddr, for the address in the register.
func writeAddr(v6 bool, offset4, offset6 uint32) *expr.Payload {
	const checksum4 = 10 // offset in the IPv4 header (RFC 791)
	set := &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: register, Base: expr.PayloadBaseNetworkHeader,
		Offset: offset6, Len: net.IPv6len, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR,
	}
	if !v6 {
		set.Offset, set.Len, set.CsumType, set.CsumOffset = offset4, net.IPv4len, expr.CsumTypeInet, checksum4
	}
	return set
}

// notOurs matches devices that do not belong to the overlay.
func notOurs(key expr.MetaKey) []expr.Any {
	var out []expr.Any
	for _, name := range ownDevices() {
		out = append(out,
			&expr.Meta{Key: key, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte(name)})
	}
	return out
}

// Prefixes of our devices' names: of the node's ends of containers' interfaces (link.HostPrefix), and of all others.
const (
	hostDevices = "mv"
	ownDevice   = "mesh"
)

// ownDevices returns the prefixes of our devices' names. Packets between containers' interfaces, and to the
// tunnel, keep their addresses.
func ownDevices() []string { return []string{ownDevice, hostDevices} }

// Offsets of the ports in the UDP header (RFC 768).
const sourcePort, destinationPort = 0, 2

// tunnelDevice is link.VXLANName.
const tunnelDevice = "mesh-vx0"
