package rule

import (
	"strconv"
	"strings"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Directions of a connection in conntrack.
const (
	Original = 0
	Reply    = 1
)

// statusDNAT is IPS_DST_NAT and statusSNAT is IPS_SRC_NAT of a connection's status
// (linux/netfilter/nf_conntrack_common.h).
const statusDNAT, statusSNAT = 1 << 5, 1 << 4

// Registers of 4 bytes: a device's name takes four of them.
const (
	Register  = unix.NFT_REG32_00
	AfterName = Register + 4
)

// The offset and size of the source address in an Ethernet header.
const EtherSource, EtherSize = 6, 6

// Accept accepts packets.
func Accept() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}} }

// Jump: jump <chain>.
func Jump(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}}
}

// GoTo: goto <chain>.
func GoTo(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}}
}

// Return continues in the calling chain.
func Return() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}} }

// Discard drops packets without counting them.
func Discard() []expr.Any { return []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}} }

// Drop counts and drops packets.
func Drop() []expr.Any { return []expr.Any{&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop}} }

// Refuse drops packets, and answers with "network unreachable" (reject with icmpx no-route).
func Refuse() []expr.Any {
	return []expr.Any{&expr.Counter{}, &expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_NO_ROUTE}}
}

// From: iifname <name>. A name that ends in a zero byte matches exactly, others match as a prefix.
func From(name string) []expr.Any { return Meta(expr.MetaKeyIIFNAME, expr.CmpOpEq, []byte(name)) }

// NotFrom: iifname != <prefix>*.
func NotFrom(prefix string) []expr.Any {
	return Meta(expr.MetaKeyIIFNAME, expr.CmpOpNeq, []byte(prefix))
}

// To: oifname <name>.
func To(name string) []expr.Any { return Meta(expr.MetaKeyOIFNAME, expr.CmpOpEq, []byte(name)) }

// FromOthers matches packets from devices that do not belong to the overlay.
func FromOthers() []expr.Any { return notOurs(expr.MetaKeyIIFNAME) }

// ToOthers matches packets to such devices.
func ToOthers() []expr.Any { return notOurs(expr.MetaKeyOIFNAME) }

// NotToLoopback matches packets that are not sent to lo, where the node's own addresses are.
func NotToLoopback() []expr.Any { return Meta(expr.MetaKeyOIFNAME, expr.CmpOpNeq, []byte("lo\x00")) }

// NotFromLoopback matches packets that the node has not sent to itself.
func NotFromLoopback() []expr.Any { return Meta(expr.MetaKeyIIFNAME, expr.CmpOpNeq, []byte("lo\x00")) }

// IsFamily: meta nfproto ipv4, or ipv6.
func IsFamily(v6 bool) []expr.Any {
	proto := byte(unix.NFPROTO_IPV4)
	if v6 {
		proto = unix.NFPROTO_IPV6
	}
	return Meta(expr.MetaKeyNFPROTO, expr.CmpOpEq, []byte{proto})
}

// Direction: ct direction <d>. Untracked packets have no direction and do not match.
func Direction(d byte) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyDIRECTION, Register: Register},
		&expr.Cmp{Op: expr.CmpOpEq, Register: Register, Data: []byte{d}},
	}
}

// Unrelated: ct state != related. An ICMP error can quote a connection that its sender has no part in.
func Unrelated() []expr.Any {
	return Conntrack(expr.CtKeySTATE, expr.CtStateBitRELATED, expr.CmpOpEq, 0)
}

// Related: ct state related.
func Related() []expr.Any { return InState(expr.CtStateBitRELATED) }

// InState: ct state <bits>.
func InState(bits uint32) []expr.Any { return Conntrack(expr.CtKeySTATE, bits, expr.CmpOpNeq, 0) }

// Confirmed: ct status confirmed. It also matches ICMP errors about such a connection.
func Confirmed() []expr.Any {
	const statusConfirmed = 1 << 3
	return Conntrack(expr.CtKeySTATUS, statusConfirmed, expr.CmpOpNeq, 0)
}

// IsIn: <field> @<set>.
func IsIn(field *expr.Payload, set string) []expr.Any {
	return []expr.Any{field, &expr.Lookup{SourceRegister: Register, SetName: set}}
}

// NotIn: <field> != @<set>.
func NotIn(field *expr.Payload, set string) []expr.Any {
	return []expr.Any{field, &expr.Lookup{SourceRegister: Register, SetName: set, Invert: true}}
}

// Transport loads bytes of the transport header.
func Transport(offset, size uint32) *expr.Payload {
	return &expr.Payload{DestRegister: Register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: size}
}

// Translated: ct status dnat.
func Translated() []expr.Any { return Conntrack(expr.CtKeySTATUS, statusDNAT, expr.CmpOpNeq, 0) }

// masked compares the mask's bits of the register.
func masked(mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return []expr.Any{
		&expr.Bitwise{
			SourceRegister: Register, DestRegister: Register, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(mask), Xor: binaryutil.NativeEndian.PutUint32(0),
		},
		&expr.Cmp{Op: op, Register: Register, Data: binaryutil.NativeEndian.PutUint32(value)},
	}
}

// UDPPort: udp dport <port>, or sport, depending on the offset.
func UDPPort(offset uint32, port uint16) []expr.Any { return PortOf(unix.IPPROTO_UDP, offset, port) }

// Protocol: meta l4proto <number>.
func Protocol(number byte) []expr.Any { return Meta(expr.MetaKeyL4PROTO, expr.CmpOpEq, []byte{number}) }

// NotProtocol: meta l4proto != <number>.
func NotProtocol(number byte) []expr.Any {
	return Meta(expr.MetaKeyL4PROTO, expr.CmpOpNeq, []byte{number})
}

// PortOf matches a port of TCP or UDP, which have their ports at the same offsets.
func PortOf(number byte, offset uint32, port uint16) []expr.Any {
	return append(Protocol(number),
		&expr.Payload{DestRegister: Register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
		&expr.Cmp{Op: expr.CmpOpEq, Register: Register, Data: binaryutil.BigEndian.PutUint16(port)})
}

// notOurs matches devices that do not belong to the overlay.
func notOurs(key expr.MetaKey) []expr.Any {
	var out []expr.Any
	for _, name := range OwnDevices() {
		out = append(out,
			&expr.Meta{Key: key, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte(name)})
	}
	return out
}

// The names of the overlay's devices, as in package link. All but the tunnel's are prefixes.
const (
	HostDevices      = "mv"   // the node's ends of containers' interfaces
	OwnDevice        = "mesh" // all others
	WireGuardDevices = "mesh-wg"
	TunnelDevice     = "mesh-vx0"
)

// OwnDevices returns the prefixes of our devices' names. Packets between containers' interfaces, and to the
// tunnel, keep their addresses.
func OwnDevices() []string { return []string{OwnDevice, HostDevices} }

// Offsets of the ports in the UDP header (RFC 768).
const SourcePort, DestinationPort = 0, 2

// Loopback is lo's index in every network namespace.
const Loopback = 1

// ReversePath: fib saddr . iif oif <op> 0. It is zero if a response would not leave through the device that the packet arrived on.
func ReversePath(op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Fib{Register: Register, ResultOIF: true, FlagSADDR: true, FlagIIF: true},
		&expr.Cmp{Op: op, Register: Register, Data: binaryutil.NativeEndian.PutUint32(0)},
	}
}

// SourceTranslated: ct status snat.
func SourceTranslated() []expr.Any { return Conntrack(expr.CtKeySTATUS, statusSNAT, expr.CmpOpNeq, 0) }

// Conntrack: ct <key> & <mask> <op> <value>.
func Conntrack(key expr.CtKey, mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return append([]expr.Any{&expr.Ct{Key: key, Register: Register}}, masked(mask, op, value)...)
}

// Meta: meta <key> <op> <value>.
func Meta(key expr.MetaKey, op expr.CmpOp, value []byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: Register}, &expr.Cmp{Op: op, Register: Register, Data: value}}
}

// MidStream matches TCP packets that do not open a connection: tcp flags & (fin | syn | rst | ack) != syn.
func MidStream() []expr.Any { return flagsDiffer(0x17, 0x02) }

// IsReset: tcp flags & rst != 0.
func IsReset() []expr.Any { return flagsDiffer(0x04, 0) }

func flagsDiffer(mask, value byte) []expr.Any {
	const flags = 13 // offset in the TCP header
	return append(Protocol(unix.IPPROTO_TCP), Transport(flags, 1),
		&expr.Bitwise{SourceRegister: Register, DestRegister: Register, Len: 1, Mask: []byte{mask}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: Register, Data: []byte{value}})
}

// Prohibition returns the protocol, type and code of the ICMP error "administratively prohibited" (RFC 1812, RFC 4443).
func Prohibition(v6 bool) (number, kind, code byte) {
	if v6 {
		return unix.IPPROTO_ICMPV6, 1, 1
	}
	return unix.IPPROTO_ICMP, 3, 13
}

// Prohibited matches that error.
func Prohibited(v6 bool) []expr.Any {
	number, kind, code := Prohibition(v6)
	return append(Protocol(number), Transport(0, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: Register, Data: []byte{kind, code}})
}

// ByLoopback: dup to 127.0.0.1 device lo drop.
func ByLoopback(v6 bool) []expr.Any { return append(CopyToLoopback(v6), Discard()...) }

// CopyToLoopback: dup to 127.0.0.1 device lo.
func CopyToLoopback(v6 bool) []expr.Any {
	to := []byte{127, 0, 0, 1}
	if v6 {
		to = append(make([]byte, 15), 1)
	}
	return []expr.Any{
		&expr.Immediate{Register: 1, Data: to},
		&expr.Immediate{Register: 2, Data: binaryutil.NativeEndian.PutUint32(Loopback)},
		&expr.Dup{RegAddr: 1, RegDev: 2, IsRegDevSet: true},
	}
}

// ResolverIn returns the port at the end of the comment of a rule for DNS queries, or zero if there is none.
func ResolverIn(comment string) uint16 {
	port, _ := strconv.ParseUint(comment[strings.LastIndex(comment, " ")+1:], 10, 16)
	return uint16(port)
}
