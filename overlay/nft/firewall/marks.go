package firewall

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// This file has what the tables share that mark packets before other programs' rules decide about them, and remove the mark afterwards.

// openMark are the bits that the mark sets.
const openMark = wellknown.OpenMark

// The chains for packets to the node, and for those that it sends.
const (
	markIn, unmarkIn   = "mark_in", "unmark"
	markOut, unmarkOut = "mark_out", "unmark_out"
)

// marksWriter fills a table of marks in one transaction.
type marksWriter struct {
	conn    *nftables.Conn
	table   *nftables.Table
	comment string
	// chains are the names of the chains that it has added.
	chains []string
}

// putMarks updates a table in place, so that no packet misses its mark; see table.Wanted. For the same reason, it deletes the chains that
// fill has not added in a later transaction. Each rule gets the comment.
func putMarks(name, comment string, fill func(*marksWriter) error) error {
	w := marksWriter{table: &nftables.Table{Name: name, Family: table.INet}, comment: comment}
	err := table.Change("table "+name, func(c *nftables.Conn) error {
		w.conn = c
		c.AddTable(w.table)
		return fill(&w)
	})
	if err != nil {
		return err
	}
	return table.Change("table "+name, w.deleteOtherChains)
}

func (w *marksWriter) deleteOtherChains(c *nftables.Conn) error {
	chains, err := c.ListChainsOfTableFamily(w.table.Family)
	if err != nil {
		return fmt.Errorf("nftables: list chains: %w", err)
	}
	chains = slices.DeleteFunc(chains, func(ch *nftables.Chain) bool {
		return ch.Table.Name != w.table.Name || slices.Contains(w.chains, ch.Name)
	})
	for _, ch := range chains { // one may call another
		c.FlushChain(ch)
	}
	for _, ch := range chains {
		c.DelChain(ch)
	}
	return nil
}

// chain adds a regular chain, or empties it.
func (w *marksWriter) chain(name string) *nftables.Chain {
	return w.emptied(w.conn.AddChain(&nftables.Chain{Name: name, Table: w.table}))
}

// base is like chain, for a base chain.
func (w *marksWriter) base(name string, hook *nftables.ChainHook, priority nftables.ChainPriority) *nftables.Chain {
	return w.emptied(table.AddBase(w.conn, w.table, name, nftables.ChainTypeFilter, hook, priority))
}

func (w *marksWriter) emptied(ch *nftables.Chain) *nftables.Chain {
	w.conn.FlushChain(ch)
	w.chains = append(w.chains, ch.Name)
	return ch
}

func (w *marksWriter) add(ch *nftables.Chain, parts ...[]expr.Any) {
	table.AddRule(w.conn, ch, w.comment, parts...)
}

// beforeFilters comes after the host's own marks (mangle), and before all filters.
const beforeFilters = -149

// incoming returns the chain that marks packets to the node. It adds another with one rule, which removes the mark after all filters.
func (w *marksWriter) incoming() *nftables.Chain {
	w.add(w.base(unmarkIn, nftables.ChainHookInput, last), clearMark())
	return w.base(markIn, nftables.ChainHookInput, beforeFilters)
}

// outgoing is like incoming, for the packets that the node sends. Their route is chosen by then, and the mark does not change it.
func (w *marksWriter) outgoing() *nftables.Chain {
	w.add(w.base(unmarkOut, nftables.ChainHookOutput, last), clearMark())
	return w.base(markOut, nftables.ChainHookOutput, beforeFilters)
}

// readMarks returns the comment that all rules of a table share, and their number. there says that the table exists. The comment is empty
// if the rules have different ones. further names the chains that only this table has.
func readMarks(name string, further ...string) (comment string, rules int, there bool, err error) {
	found, err := table.Comments(name, table.INet, append([]string{markIn, unmarkIn, markOut, unmarkOut}, further...)...)
	if found == nil {
		return "", 0, false, err
	}
	comments := slices.Concat(found...)
	rules = len(comments)
	if len(slices.Compact(comments)) != 1 {
		return "", rules, true, nil
	}
	return comments[0], rules, true, nil
}

// clearMark removes our mark. The marks that identify nodes include its bits and must stay, see rule.MarkPrefix.
func clearMark() []expr.Any {
	return append(rule.MarkIs(rule.MarkPrefix, expr.CmpOpEq, openMark), setMark(0)...)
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
