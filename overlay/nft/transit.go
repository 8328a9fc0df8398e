package nft

import (
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// TransitTable keeps a node that forwards only for its containers from routing between its other devices.
const TransitTable = "meshd_transit"

// PutTransit replaces the table of one IP version. It drops forwarded packets that neither come from nor go to a device of the overlay.
// With br_netfilter, frames within a bridge pass the same hook, so packets between bridges are exempt.
func PutTransit(v6 bool) error {
	return table.Put(TransitTable, table.Family(v6), func(c *nftables.Conn, t *nftables.Table) {
		ch := table.AddBase(c, t, forward, nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter)
		for _, exprs := range transitRules() {
			table.AddRule(c, ch, "", exprs)
		}
	})
}

func transitRules() [][]expr.Any {
	const iifKind, oifKind = 26, 27 // NFT_META_IIFKIND and NFT_META_OIFKIND of linux/netfilter/nf_tables.h
	return [][]expr.Any{
		slices.Concat(rule.Meta(iifKind, expr.CmpOpEq, []byte("bridge\x00")), rule.Meta(oifKind, expr.CmpOpEq, []byte("bridge\x00")), rule.Accept()),
		slices.Concat(rule.FromOthers(), rule.ToOthers(), rule.Drop()),
	}
}

// DeleteTransit removes the table. A missing table is no error.
func DeleteTransit(v6 bool) error { return table.Delete(TransitTable, table.Family(v6)) }

// DropsTransit reports whether the table of one IP version has the rules of PutTransit.
func DropsTransit(v6 bool) (bool, error) {
	found, err := table.Comments(TransitTable, table.Family(v6), forward)
	return found != nil && len(found[0]) == len(transitRules()), err
}
