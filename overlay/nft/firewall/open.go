package firewall

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// OpenTable marks packets to the node that containers and clients of published ports need, before other
// programs' rules decide about them, and removes the mark afterwards. A firewall can then accept them with one
// rule that names no ports, see PutOpening.
const OpenTable = "meshd_open"

const (
	openFirst = "mark"
	openLast  = "unmark"
	// openMark are the bits that the mark sets ('M').
	openMark = 0x4d000000
)

// Open says which packets OpenTable marks.
type Open struct {
	// Resolver is the port that containers' queries come to.
	Resolver uint16
	// Published says that first packets to published ports are marked as well, see PutAdmit.
	Published bool
}

// openComment ends in a number that changes whenever the rules do, so that those of another version are replaced.
const openComment = "%d %t 2"

func (o Open) comment() string { return fmt.Sprintf(openComment, o.Resolver, o.Published) }

// PutOpen replaces the table.
func PutOpen(o Open) error {
	return table.Put(OpenTable, table.INet, func(c *nftables.Conn, t *nftables.Table) {
		mark, unmark := addMarkChains(c, t)
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			table.AddRule(c, mark, o.comment(), rule.From(rule.HostDevices), rule.PortOf(protocol, rule.DestinationPort, o.Resolver), setMark(openMark))
		}
		if o.Published {
			table.AddRule(c, mark, o.comment(), toAdmit(), setMark(openMark))
		}
		table.AddRule(c, unmark, o.comment(), clearMark())
	})
}

// addMarkChains creates a chain after the host's own marks (mangle) and before all filters, and one after all filters.
func addMarkChains(c *nftables.Conn, t *nftables.Table) (mark, unmark *nftables.Chain) {
	chain := func(name string, priority nftables.ChainPriority) *nftables.Chain {
		return table.AddBase(c, t, name, nftables.ChainTypeFilter, nftables.ChainHookInput, priority)
	}
	return chain(openFirst, *nftables.ChainPriorityMangle+1), chain(openLast, last)
}

// clearMark removes our mark. The marks that identify nodes include its bits and must stay, see rule.MarkPrefix.
func clearMark() []expr.Any {
	return append(rule.MarkIs(rule.MarkPrefix, expr.CmpOpEq, openMark), setMark(0)...)
}

// DeleteOpen removes the table. A missing table is no error.
func DeleteOpen() error { return table.Delete(OpenTable, table.INet) }

// OpenOf returns the configuration of the table. there says that the table exists. o is zero if the rules
// differ from what PutOpen creates.
func OpenOf() (o Open, there bool, err error) {
	found, err := table.Comments(OpenTable, table.INet, openFirst, openLast)
	comments := slices.Concat(found...)
	if len(comments) == 0 {
		return o, found != nil, err
	}
	_, _ = fmt.Sscanf(comments[0], openComment, &o.Resolver, &o.Published) // compared below
	if want := map[bool]int{false: 3, true: 4}[o.Published]; !slices.Equal(comments, slices.Repeat([]string{o.comment()}, want)) {
		o = Open{}
	}
	return o, true, nil
}

// marked: meta mark & 0x4d000000 == 0x4d000000.
func marked() []expr.Any { return rule.MarkIs(openMark, expr.CmpOpEq, openMark) }

// setMark: meta mark set meta mark & ~0x4d000000 | set.
func setMark(set uint32) []expr.Any { return setBits(openMark, set) }

// setBits: meta mark set meta mark & ~bits | set.
func setBits(bits, set uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: rule.Register},
		&expr.Bitwise{
			SourceRegister: rule.Register, DestRegister: rule.Register, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(^bits), Xor: binaryutil.NativeEndian.PutUint32(set),
		},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: rule.Register, SourceRegister: true},
	}
}
