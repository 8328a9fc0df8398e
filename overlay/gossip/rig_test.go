package gossip

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/meshd/meshd/test/support/eventually"
)

// cluster is a number of nodes on loopback addresses, with real sockets. The test decides which machines are
// alive.
type cluster struct {
	t     *testing.T
	nodes []*testNode
	all   []Member
	log   *slog.Logger
	tune  func(*memberlist.Config)

	mu   sync.Mutex
	dead map[netip.AddrPort]bool
}

// quick shortens memberlist's timers, so that it soon detects a stopped daemon.
func quick(m *memberlist.Config) { m.ProbeInterval, m.GossipInterval = 2*probeTimeout, 2*probeTimeout }

type testNode struct {
	*Gossip
	cancel context.CancelFunc
	done   chan error
}

// key returns the key with number n.
func key(n byte) []byte { return bytes.Repeat([]byte{n}, KeySize) }

// testPort returns a port based on the process ID, so that concurrent test processes do not collide.
func testPort() uint16 { return uint16(20000 + os.Getpid()%10000) }

func newCluster(t *testing.T, n int) *cluster {
	t.Helper()
	c := &cluster{t: t, dead: map[netip.AddrPort]bool{}, log: slog.New(slog.DiscardHandler)}
	if testing.Verbose() && os.Getenv("GOSSIP_LOG") != "" {
		c.log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	for i := range n {
		addr := netip.AddrFrom4([4]byte{127, 79, byte(i / 200), byte(i%200 + 1)})
		c.all = append(c.all, Member{ID: fmt.Sprintf("n%02d", i), Addr: netip.AddrPortFrom(addr, testPort())})
	}
	c.nodes = make([]*testNode, n)
	t.Cleanup(func() {
		for i := range c.nodes {
			c.stop(i)
		}
	})
	return c
}

// start runs node i.
func (c *cluster) start(i int, keys ...[]byte) *testNode {
	c.t.Helper()
	m := c.all[i]
	c.setDead(i, false)
	g := New(Config{NodeID: m.ID, Addr: m.Addr, Reach: c.reach, Logger: c.log.With("at", m.ID), tune: c.tune})
	if err := g.SetKeys(keys); err != nil {
		c.t.Fatal(err)
	}
	g.SetSeeds(c.all)
	return c.run(i, g)
}

func (c *cluster) run(i int, g *Gossip) *testNode {
	ctx, cancel := context.WithCancel(context.Background())
	n := &testNode{Gossip: g, cancel: cancel, done: make(chan error, 1)}
	go func() { n.done <- g.Run(ctx) }()
	c.nodes[i] = n
	return n
}

// startAll runs all nodes and waits until they know each other.
func (c *cluster) startAll() {
	c.t.Helper()
	for i := range c.all {
		c.start(i, key(1))
	}
	c.waitComplete()
}

// waitComplete waits until all running nodes know each other.
func (c *cluster) waitComplete() {
	c.t.Helper()
	running := c.running()
	eventually.Within(time.Minute).NoError(c.t, "all nodes know each other", func() error {
		for i, n := range running {
			if known := n.Alive(); len(known) != len(running) {
				return fmt.Errorf("node %d knows %v, which is not all %d", i, known, len(running))
			}
		}
		return nil
	})
}

func (c *cluster) running() map[int]*testNode {
	out := map[int]*testNode{}
	for i, n := range c.nodes {
		if n != nil {
			out[i] = n
		}
	}
	return out
}

// stop ends node i's daemon.
func (c *cluster) stop(i int) {
	n := c.nodes[i]
	if n == nil {
		return
	}
	c.nodes[i] = nil
	n.cancel()
	if err := <-n.done; err != nil {
		c.t.Errorf("Run of node %d: %v", i, err)
	}
}

// killMachine simulates the failure of node i's machine.
func (c *cluster) killMachine(i int) {
	c.stop(i) // first, since a daemon that still responds would make the port look merely blocked
	c.setDead(i, true)
}

func (c *cluster) setDead(i int, dead bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dead[c.all[i].Addr] = dead
}

// reach replaces the TCP connection of checks, since the loopback address of a dead machine would still refuse
// it.
func (c *cluster) reach(ctx context.Context, addr netip.AddrPort) bool {
	c.mu.Lock()
	dead := c.dead[addr]
	c.mu.Unlock()
	if dead {
		<-ctx.Done()
	}
	return !dead
}

// waitDown waits until every running node considers exactly these nodes down, and returns how long that took.
func (c *cluster) waitDown(limit time.Duration, want ...int) time.Duration {
	c.t.Helper()
	start := time.Now()
	eventually.Within(limit).NoError(c.t, fmt.Sprintf("all consider %v down", want), func() error {
		for i, n := range c.running() {
			down := n.Down()
			if len(down) != len(want) {
				return fmt.Errorf("node %d considers %v down", i, down)
			}
			for _, w := range want {
				if !down[c.all[w].ID] {
					return fmt.Errorf("node %d considers %v down", i, down)
				}
			}
		}
		return nil
	})
	return time.Since(start)
}

// always fails the test unless a condition holds for a while.
func (c *cluster) always(while time.Duration, what string, check func() error) {
	c.t.Helper()
	end := time.NewTimer(while)
	defer end.Stop()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		if err := check(); err != nil {
			c.t.Fatalf("%s: %v", what, err)
		}
		select {
		case <-end.C:
			return
		case <-tick.C:
		}
	}
}

// noneDown returns an error if a node considers another one down.
func (c *cluster) noneDown() error {
	for i, n := range c.running() {
		if down := n.Down(); len(down) > 0 {
			return fmt.Errorf("node %d considers %v down", i, down)
		}
	}
	return nil
}
