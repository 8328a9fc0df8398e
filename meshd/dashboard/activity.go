package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// activityInterval is the time between two collections. The first result is ready after firstInterval, since rates need two
	// samples.
	activityInterval, firstInterval = 5 * time.Second, time.Second
	// parallelNodes is the number of nodes that a manager queries concurrently.
	parallelNodes = 32
)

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
	reports := make([]sample, len(nodes))
	var g errgroup.Group
	g.SetLimit(parallelNodes)
	for i, n := range nodes {
		if n.Status.State == swarm.NodeStateDown {
			continue
		}
		g.Go(func() error {
			a, err := fetch(ctx, n)
			reports[i] = sample{a, time.Now(), err}
			return nil
		})
	}
	_ = g.Wait() // the reports contain the errors
	m.last, m.at = make(map[string]sample, len(nodes)), time.Now()
	for i, n := range nodes {
		if n.Status.State != swarm.NodeStateDown {
			m.last[n.ID] = reports[i]
		}
	}
}
