package rule

import (
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/wellknown"
)

// MarkPrefix is the upper byte of the marks that identify nodes ('m').
const MarkPrefix = 0x6d000000

// BoundBit is a bit of MarkPrefix. A connection without it is still answered through its node, but another node may take it over.
const BoundBit = 0x01000000

// The marks of packets with a fixed outgoing address, by which the overlay's routing rules choose a table.
const (
	// MarkUnsorted is on packets that nft.EgressTable has not seen yet. The other marks have the same first byte.
	MarkUnsorted = 0x65000000
	// MarkDirect is on packets that need no gateway, and MarkRefused on those that have none.
	MarkDirect, MarkRefused = MarkUnsorted + 1, MarkUnsorted + 2
	// MarkGateway is on packets whose gateway is this node. The marks after it, within MaskGateways, stand for other nodes.
	MarkGateway  = 0x65010000
	MaskGateways = 0xffff0000
	// MaskEgress covers what all these marks share.
	MaskEgress = 0xff000000
)

// EgressMarked matches packets that nft.EgressTable has marked.
func EgressMarked() []expr.Any { return MarkIs(MaskEgress, expr.CmpOpEq, MarkUnsorted) }

// MarkIs: meta mark & <mask> <op> <value>.
func MarkIs(mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return append([]expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: Register}}, masked(mask, op, value)...)
}

// MarkByMap: meta mark set <field> map @<set>.
func MarkByMap(field *expr.Payload, set string) []expr.Any {
	return []expr.Any{
		field,
		&expr.Lookup{SourceRegister: Register, DestRegister: Register, IsDestRegSet: true, SetName: set},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: Register, SourceRegister: true},
	}
}

// MarkByConnection: (ct mark | BoundBit) & 0xff000000 == 0x6d000000 meta mark set ct mark | BoundBit.
func MarkByConnection() []expr.Any {
	load, bind := &expr.Ct{Key: expr.CtKeyMARK, Register: Register}, &expr.Bitwise{
		SourceRegister: Register, DestRegister: Register, Len: 4,
		Mask: binaryutil.NativeEndian.PutUint32(^uint32(BoundBit)), Xor: binaryutil.NativeEndian.PutUint32(BoundBit),
	}
	return append(IsNodeMark(load, bind), load, bind, &expr.Meta{Key: expr.MetaKeyMARK, Register: Register, SourceRegister: true})
}

// IsNodeMark matches if the mark that load reads identifies a node.
func IsNodeMark(load ...expr.Any) []expr.Any {
	return append(load, masked(0xff000000, expr.CmpOpEq, MarkPrefix)...)
}

// PutMark: meta mark set <mark>. The mark stays in the register.
func PutMark(mark uint32) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: Register, Data: binaryutil.NativeEndian.PutUint32(mark)},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: Register, SourceRegister: true},
	}
}

// RoutedPacket matches the mark of any range.
func RoutedPacket() []expr.Any { return MarkIs(0xff000000, expr.CmpOpEq, wellknown.RangeMark) }

// RoutedConnection is like RoutedPacket, for the mark of the connection.
func RoutedConnection() []expr.Any {
	return Conntrack(expr.CtKeyMARK, 0xff000000, expr.CmpOpEq, wellknown.RangeMark)
}

// UnroutedPacket matches all other marks.
func UnroutedPacket() []expr.Any { return MarkIs(0xff000000, expr.CmpOpNeq, wellknown.RangeMark) }

// RoutedOn matches the mark of the ranges of one network.
func RoutedOn(vni uint32) []expr.Any {
	return MarkIs(0xffffffff, expr.CmpOpEq, wellknown.RangeMark|vni)
}

// HasPriority: meta priority & 0xff000000 == mark.
func HasPriority(mark uint32) []expr.Any {
	return append([]expr.Any{&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: Register}}, masked(0xff000000, expr.CmpOpEq, mark)...)
}

// PutPriority: meta priority set <value>.
func PutPriority(value uint32) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: Register, Data: binaryutil.NativeEndian.PutUint32(value)},
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: Register, SourceRegister: true},
	}
}
