package bridge

import (
	"errors"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// A connection to a published port has the mark of the node where it entered the cluster, and answers return
// through that node. The mark follows from the source address of the tunnel's outer packets, not from what a
// node writes inside them. The inner packet keeps the mark (skb_scrub_packet, within a network namespace).

// PutUp records that the node with this mark is up. Answers of its TCP connections then go to no other node.
func PutUp(mark uint32) error { return changeSets(upElement(mark), (*nftables.Conn).SetAddElements) }

// DeleteUp reverts PutUp. Clients may then reach the same tasks through other nodes, with the same ports.
func DeleteUp(mark uint32) error {
	// In this order, no other node takes a connection between the dump and its update.
	return errors.Join(unbind(mark), changeSets(upElement(mark), (*nftables.Conn).SetDeleteElements))
}

// unbind lets the open TCP connections of a node follow their next packet, even if the node is up again by then. It may have rebooted.
func unbind(mark uint32) error {
	return table.WithConntrack("unbind connections", func(c *conntrack.Conn) error {
		flows, err := c.DumpFilter(conntrack.NewFilter().Mark(mark), nil)
		for _, f := range flows {
			if tcp := f.ProtoInfo.TCP; tcp == nil || tcp.State >= table.TCPTimeWait {
				continue
			}
			err := c.Update(conntrack.Flow{TupleOrig: f.TupleOrig, TupleReply: f.TupleReply, Zone: f.Zone, Mark: mark &^ rule.BoundBit})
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

// noEntryNode: ct mark != @up. The connection did not enter at a node that is up.
func noEntryNode() []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: rule.Register},
		&expr.Lookup{SourceRegister: rule.Register, SetName: setUp, Invert: true},
	}
}

// markConnection: meta mark & 0xff000000 == 0x6d000000 ct mark set meta mark.
func markConnection() []expr.Any {
	return append(rule.IsNodeMark(&expr.Meta{Key: expr.MetaKeyMARK, Register: rule.Register}),
		&expr.Meta{Key: expr.MetaKeyMARK, Register: rule.Register},
		&expr.Ct{Key: expr.CtKeyMARK, Register: rule.Register, SourceRegister: true})
}

// unmark: meta mark & 0xff000000 == 0x6d000000 meta mark set 0.
func unmark() []expr.Any {
	return append(rule.MarkIs(0xff000000, expr.CmpOpEq, rule.MarkPrefix), rule.PutMark(0)...)
}
