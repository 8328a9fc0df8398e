package gossip

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/tick"
)

// Gossip is this node's part of the cluster's failure detection.
type Gossip struct {
	cfg     Config
	log     *slog.Logger
	wake    chan struct{} // wakes loop
	joinNow chan struct{} // resets the backoff of join
	changes chan struct{}
	updates chan struct{} // wakes spread
	results chan result
	gate    *gate
	// outbox and receiver are for direct messages.
	outbox   chan direct
	receiver atomic.Pointer[func(from string, message []byte)]
	// events rate-limits log messages about nodes, and checks rate-limits the checks of nodes.
	events, checks *rate.Limiter
	// leaving is set once this node is shutting down.
	leaving atomic.Bool
	// open returns the prober of a machine.
	open func(netip.AddrPort) (prober, error)

	mu      sync.Mutex
	keys    [][]byte
	members []Member
	list    *roster    // nil before the first key
	port    *transport // the transport of list
	openErr error      // why list is nil although there are keys
	alive   map[string]bool
	down    map[string]bool
	doubted map[string]bool
	// watched are the members that this node probes. unanswered are the members to check because they missed a probe.
	watched    []Member
	unanswered map[string]bool
}

// New returns a Gossip. It does nothing until Run, and listens only when it has keys.
func New(cfg Config) *Gossip {
	own := dialer(cfg.Addr.Addr())
	open := own.openProber
	if cfg.Reach == nil {
		cfg.Reach = own.reach
	} else {
		open = func(addr netip.AddrPort) (prober, error) {
			return &reachProber{reach: func(ctx context.Context) bool { return cfg.Reach(ctx, addr) }}, nil
		}
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Gossip{
		cfg: cfg, log: cfg.Logger,
		wake: make(chan struct{}, 1), joinNow: make(chan struct{}, 1), changes: make(chan struct{}, 1),
		updates: make(chan struct{}, 1), outbox: make(chan direct, maxOutbox),
		results: make(chan result, maxChecks), gate: newGate(), events: rate.NewLimiter(eventsPerSecond, eventsBurst),
		checks: rate.NewLimiter(checksPerSecond, checksBurst),
		open:   open,
		down:   map[string]bool{}, unanswered: map[string]bool{},
	}
}

// SetKeys replaces the keys. The first one encrypts, all decrypt. An empty list changes nothing.
func (g *Gossip) SetKeys(keys [][]byte) error {
	for _, k := range keys {
		if len(k) != KeySize {
			return fmt.Errorf("%w: %d bytes, not %d", ErrKey, len(k), KeySize)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(keys) == 0 || slices.EqualFunc(keys, g.keys, bytes.Equal) {
		return nil
	}
	g.keys = slices.Clone(keys)
	tick.Wake(g.wake)
	return nil
}

// SetSeeds replaces the list of members to connect to and to report about.
func (g *Gossip) SetSeeds(members []Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.Equal(members, g.members) {
		return
	}
	g.members = slices.Clone(members)
	g.gate.list(members)
	tick.Wake(g.wake)
	tick.Wake(g.joinNow)
}

// Down returns the members that cannot serve right now.
func (g *Gossip) Down() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.down)
}

// Doubted returns the members that do not respond but are not down, because the fault may be this node's.
func (g *Gossip) Doubted() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.doubted)
}

// Leave announces that this node is shutting down, so that other nodes take it out of service at once. It returns once the
// announcement has been broadcast, or after leaveTimeout. The node continues to watch the others.
func (g *Gossip) Leave() error {
	g.leaving.Store(true)
	g.mu.Lock()
	list, port := g.list, g.port
	g.mu.Unlock()
	if list == nil {
		return nil // no node knows this one
	}
	port.refuseStreams() // peers accept the announcement only if the port is closed
	if err := list.UpdateNode(leaveTimeout); err != nil {
		return fmt.Errorf("gossip: announce that this node leaves: %w", err)
	}
	return nil
}

// Alive returns the gossip members that this node has reached, including itself. It is empty before Run.
func (g *Gossip) Alive() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.alive)
}

// Err returns the error that keeps gossip from running, such as a port in use, or nil.
func (g *Gossip) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.openErr
}

// Changes returns a channel that receives after Down or Doubted has changed. Several changes may be combined.
func (g *Gossip) Changes() <-chan struct{} { return g.changes }

// memberlist returns the member list, or nil before there is one.
func (g *Gossip) memberlist() *roster {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.list
}

func (g *Gossip) settings() ([][]byte, []Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.keys, g.members
}

// publish sets the results of Down and Doubted, and reports whether they changed. left are the nodes that shut down.
func (g *Gossip) publish(down, doubted, left map[string]bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if maps.Equal(down, g.down) && maps.Equal(doubted, g.doubted) {
		return false
	}
	for id := range down {
		if !g.down[id] && left[id] {
			g.logEvent(slog.LevelInfo, "node leaving, removed from load balancing", id)
		} else if !g.down[id] {
			g.logEvent(slog.LevelWarn, "node unreachable, removed from load balancing", id)
		}
	}
	for _, m := range g.members { // a node that was removed is not back
		if g.down[m.ID] && !down[m.ID] {
			g.logEvent(slog.LevelInfo, "node back in service", m.ID)
		}
	}
	g.down, g.doubted = down, doubted
	tick.Wake(g.changes)
	return true
}

// logEvent logs an event of a node. Events beyond the limit are logged at level debug, since a broken or
// compromised member can cause any number of them.
func (g *Gossip) logEvent(level slog.Level, event, id string) {
	if !g.events.Allow() {
		level = slog.LevelDebug
	}
	g.log.Log(context.Background(), level, event, "node", id)
}
