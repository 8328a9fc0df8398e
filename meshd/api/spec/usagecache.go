package spec

import (
	"iter"
	"sync"

	"github.com/meshd/meshd/orchestrator/store"
)

// usageCache holds the results of publishUsageOf for stored services, which are immutable. Each new service needs those of all others.
type usageCache struct {
	mu    sync.Mutex
	nodes int
	known map[*store.Service]publishUsage
}

var usages usageCache

// of returns each service with its usage.
func (c *usageCache) of(services []*store.Service, nodes int) iter.Seq2[*store.Service, publishUsage] {
	return func(yield func(*store.Service, publishUsage) bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.known == nil || c.nodes != nodes || len(c.known) > 2*len(services) { // most are outdated
			c.nodes, c.known = nodes, map[*store.Service]publishUsage{}
		}
		for _, s := range services {
			usage, found := c.known[s]
			if !found {
				usage = publishUsageOf(&s.Spec, nodes)
				c.known[s] = usage
			}
			if !yield(s, usage) {
				return
			}
		}
	}
}
