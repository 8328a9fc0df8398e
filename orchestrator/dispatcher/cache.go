package dispatcher

import (
	"sync"
	"time"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/dispatcher/roster"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// cache holds what sessions share, so that a change is built once and not once per session. A
// changed object is rebuilt when the first session asks for it. That happens inside a view of the
// store, so no entry is older than the view. The lock order is store, cache.
type cache struct {
	// commitMu keeps sessions from building a message while a commit is applied, so that feeds and
	// sessions have always applied the same commits. It is locked before mu.
	commitMu sync.RWMutex

	mu sync.Mutex
	// applied is the index of the newest commit that the cache has applied.
	applied uint64
	feeds   map[string]*feed
	roster  *roster.Roster
	// known are the services that all nodes know, or did before; see render.Everywhere.
	known map[string]bool
	// withdrawnAt has the index at which a task was taken out of load balancing.
	withdrawnAt map[string]uint64
	// servingAt has the index at which a serving task started to serve.
	servingAt map[string]uint64
	// announcedAt has the index at which a starting task or an attachment got its endpoints.
	announcedAt map[string]uint64
	// clock returns the time for the revisions of feeds.
	clock func() time.Time
}

func newCache(clock func() time.Time) *cache {
	return &cache{
		clock: clock, feeds: map[string]*feed{}, roster: roster.New(), known: map[string]bool{},
		withdrawnAt: map[string]uint64{}, servingAt: map[string]uint64{}, announcedAt: map[string]uint64{},
	}
}

// reset starts again from a view. It keeps the indexes of tasks.
func (c *cache) reset(index uint64, services []*store.Service) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applied = index
	c.roster.Invalidate(nil, true)
	clear(c.feeds)
	for _, s := range services {
		if render.Everywhere(s) {
			c.known[s.ID] = true
		}
	}
}

// apply applies a commit and adds what it changed to changes.
func (c *cache) apply(commit store.Commit, changes *changeSet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range commit.Events {
		if s, ok := e.New.(*store.Service); ok && render.Everywhere(s) {
			c.known[s.ID] = true
		}
		changes.add(e)
	}
	onMesh := func(id string) bool { return c.known[id] }
	for id, f := range c.feeds {
		if there, defined := changes.networkObjects[id]; defined && !there {
			delete(c.feeds, id)
			continue
		}
		changes.markFeed(f, commit.Index, c.clock(), onMesh)
	}
	c.roster.Invalidate(changes.nodes, changes.clusterKeys)
	for _, id := range changes.serving {
		c.servingAt[id] = commit.Index
		delete(c.announcedAt, id)
	}
	for _, id := range changes.announced {
		c.announcedAt[id] = commit.Index
	}
	for _, id := range changes.withdrawn {
		c.withdrawnAt[id] = commit.Index
		delete(c.servingAt, id)
	}
	for _, id := range changes.removed {
		delete(c.announcedAt, id)
		delete(c.withdrawnAt, id)
		delete(c.servingAt, id)
	}
	c.applied = commit.Index
}

func (c *cache) appliedIndex() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.applied
}

// rosterSince returns a message with the changes of the roster after a position, and the new
// position. It reports false if too much has changed since then, so that the session has to start anew.
func (c *cache) rosterSince(v *store.View, position uint64) (m *changelog.Delta[protocol.Message], next uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, ok = c.roster.Since(v, position)
	return m, c.roster.Position(), ok
}

// firstRoster returns the roster for the first message of a session, and its position. digest is SessionRequest.NodesDigest.
func (c *cache) firstRoster(v *store.View, digest string) (m *changelog.Delta[protocol.Message], position uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.roster.First(v, digest), c.roster.Position()
}

// withdrawnIndex returns the index at which a task was taken out of load balancing. It reports
// false if that did not happen, or happened before this manager watched the store.
func (c *cache) withdrawnIndex(task string) (uint64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, ok := c.withdrawnAt[task]
	return i, ok
}

// servingIndex returns the index at which a task started to serve. It reports false if it does not
// serve, or started before this manager watched the store.
func (c *cache) servingIndex(task string) (uint64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, ok := c.servingAt[task]
	return i, ok
}

// announcedIndex returns the index at which a starting task got its endpoints, or zero if that is not known.
func (c *cache) announcedIndex(task string) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.announcedAt[task]
}

func (c *cache) knownEverywhere(service string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known[service]
}
