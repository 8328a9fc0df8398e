package nft

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// TransitTable keeps a node that forwards only for its containers from routing between its other devices.
const TransitTable = "meshd_transit"

// PutTransit replaces the table of one IP version. It drops forwarded packets that neither come from nor go to a device of the overlay.
// With br_netfilter, frames within a bridge pass the same hook, so packets between bridges are exempt.
func PutTransit(v6 bool) error {
	return change("table "+TransitTable, func(c *nftables.Conn) error {
		t, err := remove(c, TransitTable, family(v6))
		if err != nil {
			return err
		}
		c.AddTable(t)
		ch := c.AddChain(&nftables.Chain{
			Name: forward, Table: t, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter,
		})
		for _, exprs := range transitRules() {
			c.AddRule(&nftables.Rule{Table: t, Chain: ch, Exprs: exprs})
		}
		return nil
	})
}

func transitRules() [][]expr.Any {
	const iifKind, oifKind = 26, 27 // NFT_META_IIFKIND and NFT_META_OIFKIND of linux/netfilter/nf_tables.h
	return [][]expr.Any{
		slices.Concat(named(iifKind, "bridge\x00"), named(oifKind, "bridge\x00"), accept()),
		slices.Concat(fromOthers(), toOthers(), drop()),
	}
}

// DeleteTransit removes the table. A missing table is no error.
func DeleteTransit(v6 bool) error {
	return change("table "+TransitTable, func(c *nftables.Conn) error {
		_, err := remove(c, TransitTable, family(v6))
		return err
	})
}

// DropsTransit reports whether the table of one IP version has the rules of PutTransit.
func DropsTransit(v6 bool) (bool, error) {
	c, err := nftables.New()
	if err != nil {
		return false, fmt.Errorf("nftables: %w", err)
	}
	t, err := find(c, TransitTable, family(v6))
	if err != nil || t == nil {
		return false, err
	}
	rules, _ := c.GetRules(t, &nftables.Chain{Name: forward, Table: t}) // a missing chain has no rules
	return len(rules) == len(transitRules()), nil
}
