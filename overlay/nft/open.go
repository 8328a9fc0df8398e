package nft

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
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
	return changeOpen(func(c *nftables.Conn, t *nftables.Table) {
		c.AddTable(t)
		add := func(ch *nftables.Chain, exprs ...[]expr.Any) {
			r := &nftables.Rule{Table: t, Chain: ch, UserData: userdata.AppendString(nil, userdata.TypeComment, o.comment())}
			for _, e := range exprs {
				r.Exprs = append(r.Exprs, e...)
			}
			c.AddRule(r)
		}
		mark, unmark := addMarkChains(c, t)
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			add(mark, from(hostDevices), portOf(protocol, destinationPort, o.Resolver), setMark(openMark))
		}
		if o.Published {
			add(mark, toAdmit(), setMark(openMark))
		}
		add(unmark, clearMark())
	})
}

// addMarkChains creates a chain after the host's own marks (mangle) and before all filters, and one after all filters.
func addMarkChains(c *nftables.Conn, t *nftables.Table) (mark, unmark *nftables.Chain) {
	chain := func(name string, priority nftables.ChainPriority) *nftables.Chain {
		return c.AddChain(&nftables.Chain{Name: name, Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: &priority})
	}
	return chain(openFirst, *nftables.ChainPriorityMangle+1), chain(openLast, last)
}

// clearMark removes our mark. The marks that identify nodes include its bits and must stay, see MarkPrefix.
func clearMark() []expr.Any {
	return slices.Concat([]expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: register}}, masked(MarkPrefix, expr.CmpOpEq, openMark), setMark(0))
}

// DeleteOpen removes the table. A missing table is no error.
func DeleteOpen() error { return changeOpen(func(*nftables.Conn, *nftables.Table) {}) }

func changeOpen(add func(*nftables.Conn, *nftables.Table)) error {
	return change("table "+OpenTable, func(c *nftables.Conn) error {
		t, err := remove(c, OpenTable, nftables.TableFamilyINet)
		if err == nil {
			add(c, t)
		}
		return err
	})
}

// OpenOf returns the configuration of the table. there says that the table exists. o is zero if the rules
// differ from what PutOpen creates.
func OpenOf() (o Open, there bool, err error) {
	c, err := nftables.New()
	if err != nil {
		return o, false, fmt.Errorf("nftables: %w", err)
	}
	t, err := find(c, OpenTable, nftables.TableFamilyINet)
	if err != nil || t == nil {
		return o, false, err
	}
	comments := map[string]int{}
	for _, name := range []string{openFirst, openLast} {
		rules, _ := c.GetRules(t, &nftables.Chain{Name: name, Table: t}) // a missing chain has no rules
		for _, r := range rules {
			comment := commentIn(r.UserData)
			comments[comment]++
		}
	}
	for comment, n := range comments {
		_, _ = fmt.Sscanf(comment, openComment, &o.Resolver, &o.Published) // compared below
		if want := map[bool]int{false: 3, true: 4}[o.Published]; len(comments) != 1 || n != want || o.comment() != comment {
			return Open{}, true, nil
		}
	}
	return o, true, nil
}

// marked: meta mark & 0x4d000000 == 0x4d000000.
func marked() []expr.Any {
	return append([]expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: register}}, masked(openMark, expr.CmpOpEq, openMark)...)
}

// setMark: meta mark set meta mark & ~0x4d000000 | set.
func setMark(set uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register},
		&expr.Bitwise{
			SourceRegister: register, DestRegister: register, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(^uint32(openMark)), Xor: binaryutil.NativeEndian.PutUint32(set),
		},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true},
	}
}
