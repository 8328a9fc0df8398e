package nft

import (
	"errors"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// A connection to a published port has the mark of the node where it entered the cluster, and answers return
// through that node. The mark follows from the source address of the tunnel's outer packets, not from what a
// node writes inside them.

// PutUp records that the node with this mark is up. Answers of its TCP connections then go to no other node.
func PutUp(mark uint32) error { return changeSets(upElement(mark), (*nftables.Conn).SetAddElements) }

// DeleteUp reverts PutUp. Clients may then reach the same tasks through other nodes, with the same ports.
func DeleteUp(mark uint32) error {
	// In this order, no other node takes a connection between the dump and its update.
	return errors.Join(unpin(mark), changeSets(upElement(mark), (*nftables.Conn).SetDeleteElements))
}

// pinned is a bit of MarkPrefix. A connection without it is still answered through its node, but its mark is never in setUp.
const pinned = 0x01000000

// unpin lets the open TCP connections of a node follow their next packet, even if the node is up again by then. It may have rebooted.
func unpin(mark uint32) error {
	return withConntrack("unpin connections", func(c *conntrack.Conn) error {
		flows, err := c.DumpFilter(conntrack.Filter{Mark: mark, Mask: ^uint32(0)}, nil)
		for _, f := range flows {
			if tcp := f.ProtoInfo.TCP; tcp == nil || tcp.State >= tcpTimeWait {
				continue
			}
			err := c.Update(conntrack.Flow{TupleOrig: f.TupleOrig, TupleReply: f.TupleReply, Zone: f.Zone, Mark: mark &^ pinned})
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return err
			}
		}
		return err
	})
}

// Up lists the marks of the nodes that are up.
func Up() ([]uint32, error) {
	all, err := readSets(setUp)
	if err != nil {
		return nil, err
	}
	var out []uint32
	for _, e := range all[setUp] {
		if len(e.Key) == 4 {
			out = append(out, binaryutil.NativeEndian.Uint32(e.Key))
		}
	}
	return out, nil
}

func upElement(mark uint32) elements {
	return elements{setUp: {{Key: binaryutil.NativeEndian.PutUint32(mark)}}}
}

// markBySender: meta mark set ip saddr map @marks4; ip6 for IPv6. The packet inside the tunnel keeps the mark
// (skb_scrub_packet, within a network namespace).
func markBySender(set string, offset, size uint32) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
		&expr.Lookup{SourceRegister: register, DestRegister: register, IsDestRegSet: true, SetName: set},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true},
	}
}

// noEntryNode: ct mark != @up. The connection did not enter at a node that is up.
func noEntryNode() []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: register},
		&expr.Lookup{SourceRegister: register, SetName: setUp, Invert: true},
	}
}

// markConnection: meta mark & 0xff000000 == 0x6d000000 ct mark set meta mark.
func markConnection() []expr.Any {
	return append(isNodeMark(&expr.Meta{Key: expr.MetaKeyMARK, Register: register}),
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register},
		&expr.Ct{Key: expr.CtKeyMARK, Register: register, SourceRegister: true})
}

// markByConnection: (ct mark | pinned) & 0xff000000 == 0x6d000000 meta mark set ct mark | pinned.
func markByConnection() []expr.Any {
	load, pin := &expr.Ct{Key: expr.CtKeyMARK, Register: register}, &expr.Bitwise{
		SourceRegister: register, DestRegister: register, Len: 4,
		Mask: binaryutil.NativeEndian.PutUint32(^uint32(pinned)), Xor: binaryutil.NativeEndian.PutUint32(pinned),
	}
	return append(isNodeMark(load, pin), load, pin, &expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true})
}

// unmark: meta mark & 0xff000000 == 0x6d000000 meta mark set 0.
func unmark() []expr.Any {
	return append(isNodeMark(&expr.Meta{Key: expr.MetaKeyMARK, Register: register}),
		&expr.Immediate{Register: register, Data: binaryutil.NativeEndian.PutUint32(0)},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true})
}

// isNodeMark matches if the mark that load reads identifies a node.
func isNodeMark(load ...expr.Any) []expr.Any {
	return append(load, masked(0xff000000, expr.CmpOpEq, MarkPrefix)...)
}
