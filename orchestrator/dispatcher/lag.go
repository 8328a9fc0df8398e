package dispatcher

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/store"
)

// Lag describes a network of which a node's kernel does not have the newest revision.
type Lag struct {
	// Node and Network are IDs.
	Node, Network string
	// Held is the revision that the node has acknowledged, or zero if there is none. Revision is
	// the newest one.
	Held, Revision uint64
	// Since is the time of the oldest change that the node has not acknowledged.
	Since time.Time
}

// Lags returns the nodes that have a session with this manager, and their lags. It first waits
// until all commits in the store are applied. For the other nodes, ask their managers.
func (d *Dispatcher) Lags(ctx context.Context) (nodes []string, lags []Lag, err error) {
	if err := d.waitApplied(ctx); err != nil {
		return nil, nil, err
	}
	var sessions []*session
	d.forEachSession(func(s *session) { sessions = append(sessions, s) })
	d.cfg.Store.View(func(v *store.View) {
		for _, s := range sessions {
			nodes = append(nodes, s.node)
			lags = append(lags, d.lags(v, s)...)
		}
	})
	slices.Sort(nodes)
	slices.SortFunc(lags, func(a, b Lag) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Network, b.Network))
	})
	return nodes, lags, nil
}

func (d *Dispatcher) lags(v *store.View, s *session) []Lag {
	var out []Lag
	for _, n := range render.NetworksOf(v, s.node) {
		lag, behind := d.cache.lag(n.ID, d.liveness.Acked(s.node, n.ID))
		if !behind {
			continue
		}
		lag.Node = s.node
		if since := s.knownSince(n.ID, d.cfg.Clock()); since.After(lag.Since) {
			lag.Since = since
		}
		out = append(out, lag)
	}
	return out
}

// waitApplied waits until the cache has applied every commit that the store has now.
func (d *Dispatcher) waitApplied(ctx context.Context) error {
	newest := d.cfg.Store.Changed()
	poll := time.NewTicker(d.cfg.Coalesce)
	defer poll.Stop()
	for d.cache.appliedIndex() < newest {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-poll.C:
		}
	}
	return nil
}

// lag returns the lag of a node that holds a revision of a network. It reports false if there is
// none.
func (c *cache) lag(network string, held uint64) (lag Lag, behind bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.feeds[network]
	if f == nil {
		return Lag{}, false // no session has asked for it yet
	}
	since := f.behindSince(held)
	return Lag{Network: network, Held: held, Revision: f.target, Since: since}, !since.IsZero()
}
