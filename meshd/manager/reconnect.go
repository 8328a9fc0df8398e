package manager

import (
	"context"
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/backup/reconnect"
	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// reconnectAll is how long after a restore all nodes are called, since they may not count as down yet. Later, only nodes that are down are called.
	reconnectAll = time.Minute
	// reconnectFast and reconnectSlow are the pauses between two rounds, and reconnectEnd is when they end.
	reconnectFast, reconnectSlow = 2 * time.Second, 30 * time.Second
	reconnectEnd                 = 30 * 24 * time.Hour
	// reconnectsAtOnce limits the calls at the same time.
	reconnectsAtOnce = 64
)

// reconnectNodes calls the nodes of a restored swarm that have not come back.
func (m *Manager) reconnectNodes(ctx context.Context) error {
	own, err := netip.ParseAddrPort(m.addr)
	if err != nil {
		<-ctx.Done()
		return nil //nolint:nilerr // a host name, in simulations only
	}
	for ctx.Err() == nil {
		var since time.Duration
		var nodes []netip.Addr
		m.store.View(func(v *store.View) {
			if c := v.Cluster(); c != nil && !c.Restored.IsZero() {
				since = time.Since(c.Restored)
				nodes = lostNodes(v, m.nodeID, since)
			}
		})
		var calls errgroup.Group
		calls.SetLimit(reconnectsAtOnce)
		for _, addr := range nodes {
			calls.Go(func() error {
				_ = reconnect.Call(ctx, m.keeper, netip.AddrPortFrom(addr, own.Port()), own) // most have a manager, or are gone
				return nil
			})
		}
		_ = calls.Wait() // never fails
		pause := reconnectSlow
		if since > 0 && since < reconnectAll {
			pause = reconnectFast
		}
		tick.Sleep(ctx, pause)
	}
	return nil
}

// lostNodes returns the addresses of nodes that may not know this manager.
func lostNodes(v *store.View, self string, since time.Duration) (out []netip.Addr) {
	if since > reconnectEnd {
		return nil
	}
	for _, n := range v.Nodes() {
		if n.ID != self && n.DataAddr.IsValid() && (since < reconnectAll || n.Status.State == swarm.NodeStateDown) {
			out = append(out, n.DataAddr)
		}
	}
	return out
}
