package dashboard

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// activityInterval is the time between two collections. The first result is ready after firstInterval, since rates need two samples.
const activityInterval, firstInterval = 5 * time.Second, time.Second

var activityLimits = rpc.Fanout{Parallel: 32, Each: 4 * time.Second}

// FetchFunc fetches the activity report of a node.
type FetchFunc func(context.Context, *store.Node) (observe.Activity, error)

// Meter collects the load and traffic of all nodes. It keeps the last reports, because rates are computed from two of them.
type Meter struct {
	mu   sync.Mutex // held while Next waits and collects
	last map[string]sample
	at   time.Time // time of the last collection
}

// sample is the report of a node, or the error from fetching it.
type sample struct {
	observe.Activity
	at  time.Time
	err error
}

// Next waits until activityInterval has passed since the last collection, and returns the next one.
func (m *Meter) Next(ctx context.Context, from *store.Store, fetch FetchFunc) (Activity, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	wait := activityInterval - time.Since(m.at)
	if wait < -activityInterval { // the last samples are stale, so take a new baseline
		m.collect(ctx, from, fetch)
		wait = firstInterval
	}
	if !tick.Sleep(ctx, wait) {
		return Activity{}, ctx.Err()
	}
	before := m.last
	m.collect(ctx, from, fetch)
	var out Activity
	from.View(func(v *store.View) { out = compare(v, before, m.last) })
	return out, ctx.Err()
}

// collect fetches a report from every node that is not down.
func (m *Meter) collect(ctx context.Context, from *store.Store, fetch FetchFunc) {
	var nodes []*store.Node
	from.View(func(v *store.View) { nodes = v.Nodes() })
	nodes = slices.DeleteFunc(nodes, func(n *store.Node) bool { return n.Status.State == swarm.NodeStateDown })
	m.last = make(map[string]sample, len(nodes))
	rpc.AskAll(ctx, nodes, activityLimits, fetch, func(i int, a observe.Activity, err error) { m.last[nodes[i].ID] = sample{a, time.Now(), err} })
	m.at = time.Now()
}
