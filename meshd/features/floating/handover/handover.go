package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay/nft"
)

const (
	// leaseTime is how long a drain and its relay last without contact between the two daemons.
	leaseTime = 30 * time.Second
	// quietTime is how long a node resets no connection to an address after its drain. Some clients keep the old MAC address.
	quietTime = time.Minute
	// repairInterval is how often the rules are compared with the kernel while there are any.
	repairInterval = time.Second
)

// Place is what this node knows about an address.
type Place struct {
	// Holder and Candidates are IDs of nodes.
	Holder     string
	Candidates []string
	// Device is the index of the interface on which its packets arrive.
	Device int
	// Hook says that a provider routes the address, which may take HookTime.
	Hook     bool
	HookTime time.Duration
}

// Config configures a Carrier.
type Config struct {
	// Follows reports whether the server of a UDP port moves with the address, so that its flows need no relay. It is optional.
	Follows func(port uint16) bool
	// Self is the ID of this node.
	Self string
	// Nodes connects the nodes. It is a bulk.Node.
	Nodes interface {
		http.RoundTripper
		Handle(pattern string, h http.Handler)
	}
	Balancer ipvs.Mover
	// Locate returns the zero Place for an unknown address.
	Locate func(netip.Addr) Place
	// Reach reports whether the kernel of a node responds before ctx ends.
	Reach func(ctx context.Context, node string) bool
	// Changed gets the addresses for which Draining is true, whenever they change. It must not block.
	Changed func(draining []netip.Addr)
	// File keeps the moves for the next daemon. It must not outlast the kernel.
	File   string
	Logger *slog.Logger
}

// Carrier is a node's part in the moves of all addresses.
type Carrier struct {
	cfg     Config
	cluster atomic.Pointer[cluster]
	wake    *tick.Demand
	tunnel  tunnel

	applying sync.Mutex // held while the kernel and the file change; taken before mu
	saved    string     // the content of the file, or empty if neither it nor any rule exists

	mu    sync.Mutex
	moves map[netip.Addr]*move
}

// move is the state of one address. The file has the exported fields.
type move struct {
	// Drain is set on the old holder, and Relays on the new one, by the IDs of former holders.
	Drain  *drain            `json:",omitempty"`
	Relays map[string]*relay `json:",omitempty"`
	// Quiet is the end of quietTime.
	Quiet    time.Time `json:",omitzero"`
	swapping int
	// switched tells run of a Take or of a loss.
	switched bool
	// lost is the time of a Release without a handover, until its connections are reset.
	lost time.Time
}

// New returns a Carrier that continues the moves of an earlier daemon. It changes nothing before Start.
func New(cfg Config) *Carrier {
	c := &Carrier{cfg: cfg, wake: tick.NewDemand(), moves: map[netip.Addr]*move{}}
	c.tunnel.carrier = c
	if text, err := os.ReadFile(cfg.File); err == nil {
		c.saved = string(text)
		c.wake.Wake()
		if json.Unmarshal(text, &c.moves) != nil {
			clear(c.moves)
		}
	}
	for _, m := range c.moves {
		for _, r := range m.Relays {
			r.renewed = time.Now()
		}
	}
	c.serve()
	return c
}

// Clean removes all that a Carrier with this file has left.
func Clean(file string) error {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := nft.PutHandover(nil); err != nil {
		return err
	}
	return os.Remove(file)
}

// Take tells the Carrier that this node answers for an address, which ends its drain.
func (c *Carrier) Take(a netip.Addr) {
	c.change(a, func(m *move) {
		m.switched, m.lost = true, time.Time{}
		if m.Quiet = (time.Time{}); m.draining() {
			m.endDrain()
		}
	})
}

// Release tells the Carrier that this node does not answer for an address. If it has handed it over to a node, the drain begins.
func (c *Carrier) Release(a netip.Addr, to string) {
	c.change(a, func(m *move) {
		clear(m.Relays)
		if d := m.Drain; to == "" || d == nil {
			m.switched, m.lost = true, time.Now()
			m.endDrain()
		} else if d.Released.IsZero() {
			d.To, d.Released = to, time.Now()
			tick.Wake(d.wake)
		}
	})
}

// Draining reports whether this node still serves connections of an address that it has handed over. Their sockets need the address.
func (c *Carrier) Draining(a netip.Addr) (yes bool) {
	c.withState(a, func(m *move) { yes = m.draining() })
	return yes
}

func (m *move) draining() bool { return m.Drain != nil && !m.Drain.Released.IsZero() }

func (m *move) endDrain() {
	if m.Drain != nil {
		tick.Wake(m.Drain.wake)
		m.Drain = nil
	}
}

// withState calls do with the state of an address, if it has one.
func (c *Carrier) withState(a netip.Addr, do func(*move)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.moves[a]; m != nil {
		do(m)
	}
}

// change changes the state of an address, and has run apply it.
func (c *Carrier) change(a netip.Addr, do func(*move)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.moves[a] == nil {
		c.moves[a] = &move{}
	}
	do(c.moves[a])
	c.wake.Wake()
}

// Start carries out moves in the background, from the first one on. After stop, their rules stay for the next daemon.
func (c *Carrier) Start(ctx context.Context) (stop func()) {
	if c.saved == "" && c.cfg.File != "" { // the machine may have booted with a firewall that was saved during a move
		if err := nft.PutHandover(nil); err != nil {
			c.cfg.Logger.Debug("cannot remove the rules of former moves", "error", err)
		}
	}
	stopRun := c.wake.Start(ctx, c.run)
	return func() {
		stopRun()
		c.tunnel.end()
	}
}

func (c *Carrier) run(ctx context.Context) {
	var drains sync.WaitGroup
	defer drains.Wait()
	var told []netip.Addr
	for failed := false; ; {
		draining, left := c.step(ctx, &drains)
		if !slices.Equal(draining, told) {
			c.cfg.Changed(draining)
			told = draining
		}
		err := c.apply()
		if err != nil && !failed {
			c.cfg.Logger.Warn("cannot relay the connections of a moved address", "error", err)
		}
		var again <-chan time.Time
		if failed = err != nil; left || failed {
			again = time.After(repairInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-c.wake.C:
		case <-again:
		}
	}
}

// step starts new drains and removes what has expired. It returns the addresses that drain, and whether any move is left.
func (c *Carrier) step(ctx context.Context, drains *sync.WaitGroup) (draining []netip.Addr, left bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for a, m := range c.moves {
		maps.DeleteFunc(m.Relays, func(_ string, r *relay) bool { return r.expired() })
		c.start(ctx, drains, a, m)
		if m.draining() {
			draining = append(draining, a)
		}
		if m.Drain == nil && len(m.Relays) == 0 && m.swapping == 0 && m.lost.IsZero() && time.Now().After(m.Quiet) {
			delete(c.moves, a)
		}
	}
	slices.SortFunc(draining, netip.Addr.Compare)
	return draining, len(c.moves) > 0
}

// start starts the goroutines that a move lacks. c.mu must be held.
func (c *Carrier) start(ctx context.Context, group *sync.WaitGroup, a netip.Addr, m *move) {
	if d := m.Drain; d != nil && d.wake == nil {
		d.wake, d.busy = make(chan struct{}, 1), map[string]bool{}
		group.Go(func() { newDrainer(c, a, d).run(ctx) })
	}
	for node, r := range m.Relays {
		if !r.watched {
			r.watched = true
			group.Go(func() { c.watch(ctx, a, node, r) })
		}
	}
	if m.switched {
		m.switched = false
		lost := m.lost
		group.Go(func() {
			c.loosen(a)
			if !lost.IsZero() {
				c.abandon(ctx, a, lost)
			}
		})
	}
}

// apply brings the file, the tunnel and the kernel's rules up to date.
func (c *Carrier) apply() error {
	c.applying.Lock()
	defer c.applying.Unlock()
	device, tunnelErr := c.tunnel.set(c.needsTunnel())
	rules, text := c.wanted(device)
	if len(rules) == 0 && c.saved == "" {
		return nil
	}
	var fileErr error
	if len(rules) > 0 && text != c.saved {
		c.saved, fileErr = text, durable.WriteFile(c.cfg.File, []byte(text))
	}
	if err := nft.PutHandover(rules); err != nil {
		return fmt.Errorf("relay: %w", err)
	}
	if len(rules) == 0 {
		c.saved, fileErr = "", os.RemoveAll(c.cfg.File)
	}
	if fileErr != nil {
		c.cfg.Logger.Warn("cannot save the moves of addresses, a restart would interrupt them", "error", fileErr)
	}
	return tunnelErr
}

// wanted returns the rules and the content of the file. device is the index of the tunnel.
func (c *Carrier) wanted(device int) (rules []nft.Handover, file string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range slices.SortedFunc(maps.Keys(c.moves), netip.Addr.Compare) {
		m := c.moves[a]
		want := nft.Handover{Addr: a, Quiet: m.Drain != nil || time.Now().Before(m.Quiet), Swapping: m.swapping > 0}
		if m.Drain != nil && !m.Drain.Via.IsValid() {
			want.Responses = tunnelHop(a, device)
		}
		tunnelled := nft.Relay{To: tunnelHop(a, device)} // the tunnel copies a packet for all its nodes
		for _, node := range slices.Sorted(maps.Keys(m.Relays)) {
			if r := m.Relays[node]; r.Tunnel {
				tunnelled.All, tunnelled.Callers = tunnelled.All || r.All, append(tunnelled.Callers, r.Callers...)
			} else {
				want.Relays = append(want.Relays, nft.Relay{To: nft.NextHop{Addr: r.Via, Device: r.Device}, All: r.All, Callers: r.Callers})
			}
		}
		if len(want.Relays) < len(m.Relays) {
			want.Relays = append(want.Relays, tunnelled)
		}
		if want.Quiet || want.Swapping || len(want.Relays) > 0 {
			rules = append(rules, want)
		}
	}
	text, _ := json.Marshal(c.moves) // plain values
	return rules, string(text)
}
