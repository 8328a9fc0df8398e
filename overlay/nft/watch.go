package nft

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
)

// Watch calls changed when it has subscribed, and whenever rules of ours are deleted or those of others
// change. Many hosts load their firewall with "nft flush ruleset", which deletes everything. Watch returns
// when ctx ends or the kernel refuses.
func Watch(ctx context.Context, changed func()) error { return watch(ctx, changed, concerns) }

func watch(ctx context.Context, changed func(), concerns func(*nftables.MonitorEvent) bool) error {
	c, err := nftables.New(largeBuffers())
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	monitor := nftables.NewMonitor() // of all events: the library ignores a selection (v0.3.0)
	events, err := c.AddMonitor(monitor)
	if err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = monitor.Close() })
	defer stop()
	changed()
	for e := range events { // closed with the monitor
		if e.Error == nil && concerns(e) {
			changed()
		}
	}
	if ctx.Err() == nil {
		return fmt.Errorf("watch nftables: the kernel closed the subscription")
	}
	return nil
}

// concerns reports whether a change deletes something of ours, or may change what others' rules do by default.
func concerns(e *nftables.MonitorEvent) bool {
	taken := e.Type == nftables.MonitorEventTypeDelTable || e.Type == nftables.MonitorEventTypeDelChain || e.Type == nftables.MonitorEventTypeDelRule
	switch d := e.Data.(type) {
	case *nftables.Table:
		return taken && isWatched(d)
	case *nftables.Chain:
		return taken && isWatched(d.Table) || matters(d.Table, d.Name)
	case *nftables.Rule:
		return taken && isWatched(d.Table) || d.Chain != nil && matters(d.Table, d.Chain.Name)
	}
	return false
}

// isWatched reports whether t is a table of this package. The load balancer watches its own tables, which
// change all the time.
func isWatched(t *nftables.Table) bool {
	return t != nil && slices.Contains([]string{Table, AdmitTable, OutputTable, OpenTable, NodesTable, TunnelTable, SourceTable, TransitTable, EdgeTable, ExitTable, ArriveTable}, t.Name)
}

// matters reports whether a chain can affect what is dropped by default. Tables that filter nothing and the
// engine's own chains do not, and they change with each container that the engine starts.
func matters(t *nftables.Table, chain string) bool {
	return t != nil && !isOurTable(t) && !slices.Contains([]string{"nat", "mangle", "raw", "security"}, t.Name) &&
		(chain == userChain || !strings.HasPrefix(chain, "DOCKER"))
}
