package nft

import (
	"context"
	"slices"

	"github.com/google/nftables"

	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/table"
)

// Watch calls changed when it has subscribed, and whenever rules of ours are deleted or those of others
// change. Many hosts load their firewall with "nft flush ruleset", which deletes everything. Watch returns
// when ctx ends or the kernel refuses.
func Watch(ctx context.Context, changed func()) error { return table.Watch(ctx, changed, concerns) }

// concerns reports whether a change deletes something of ours, or may change what others' rules do by default.
func concerns(e *nftables.MonitorEvent) bool {
	taken := e.Type == nftables.MonitorEventTypeDelTable || e.Type == nftables.MonitorEventTypeDelChain || e.Type == nftables.MonitorEventTypeDelRule
	switch d := e.Data.(type) {
	case *nftables.Table:
		return taken && isWatched(d)
	case *nftables.Chain:
		return taken && isWatched(d.Table) || firewall.Matters(d.Table, d.Name)
	case *nftables.Rule:
		return taken && isWatched(d.Table) || d.Chain != nil && firewall.Matters(d.Table, d.Chain.Name)
	}
	return false
}

// isWatched reports whether t is a table that the overlay restores. The load balancer watches its own tables, which
// change all the time.
func isWatched(t *nftables.Table) bool {
	return t != nil && slices.Contains([]string{
		Table, OutputTable, TunnelTable, InsideTable, SourceTable, TransitTable, EgressTable, MetadataTable, bridge.EdgeTable, bridge.ArriveTable,
		firewall.AdmitTable, firewall.RedirectTable, firewall.UserTable, firewall.OpenTable, firewall.NodesTable,
	}, t.Name)
}
