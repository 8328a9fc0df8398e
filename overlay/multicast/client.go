package multicast

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// Client runs a relay while the node has a network with multicast. It implements overlay.Relay, and is safe for concurrent use.
type Client struct {
	path  string
	log   *slog.Logger
	ended chan struct{}

	mu sync.Mutex
	// relay is nil if none is known.
	relay  *process
	state  state
	policy policy.State
}

// NewClient returns a Client with its socket in a directory. It adopts the relay of an earlier process.
func NewClient(runDir string, log *slog.Logger) *Client {
	c := &Client{path: filepath.Join(runDir, "multicast.sock"), log: log, ended: make(chan struct{}, 1)}
	c.relay, _ = adopt(c.path, c.noteEnd) // usually there is none
	return c
}

func (c *Client) noteEnd() { tick.Wake(c.ended) }

// Set implements overlay.Relay.
func (c *Client) Set(interfaces []overlay.RelayInterface, cluster *overlay.RelayCluster) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Interfaces, c.state.Cluster = interfaces, cluster
	switch {
	case cluster == nil:
	case len(cluster.Networks) == 0 && c.relay != nil:
		c.relay.stop()
		c.relay = nil
		return os.Remove(c.path)
	case len(cluster.Networks) > 0 && (!c.relay.running() || c.relay.outdated):
		if err := c.replace(); err != nil {
			return fmt.Errorf("start: %w", err)
		}
	}
	return c.send()
}

// SetPolicy replaces the rules of network policy. It must be called before the first Set with a cluster. A relay that does not take
// them is stopped.
func (c *Client) SetPolicy(s policy.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.policy = s; c.state.Cluster != nil {
		_ = c.send() // the next Set tries again, and reports it
	}
}

// replace starts a relay. The former one works until the new one is ready for its state, and keeps its socket for as long as it runs.
func (c *Client) replace() error {
	if c.relay != nil && !c.relay.running() {
		c.log.Warn("multicast relay has ended, starting another one")
	}
	next, err := start(c.path+"~", c.noteEnd)
	c.relay.stop()
	c.relay = nil
	if err == nil {
		err = os.Rename(c.path+"~", c.path)
	}
	if err != nil {
		next.stop()
		return err
	}
	c.relay = next
	return nil
}

// send gives the relay the state, unless it has it.
func (c *Client) send() error {
	if c.relay == nil {
		return nil
	}
	if c.state.Cluster != nil {
		c.state.Workloads = workloadsOn(c.state.Cluster.Networks, c.policy)
	}
	encoded, err := json.Marshal(c.state)
	if err != nil || bytes.Equal(encoded, c.relay.holds) {
		return err
	}
	c.relay.holds = nil
	r, err := c.relay.call(encoded)
	if err != nil {
		return err
	}
	if r.Error != "" {
		return errors.New(r.Error)
	}
	c.relay.holds = encoded
	return nil
}

// workloadsOn returns the workloads that have an address on one of the networks. It returns nil only if there is no policy.
func workloadsOn(networks []overlay.RelayNetwork, s policy.State) []*policy.Workload {
	if len(s.Workloads) == 0 {
		return nil
	}
	on := func(a policy.Address) bool {
		return slices.ContainsFunc(networks, func(n overlay.RelayNetwork) bool { return n.VNI == a.VNI })
	}
	return slices.DeleteFunc(slices.Clone(s.Workloads), func(w *policy.Workload) bool { return !slices.ContainsFunc(w.Addresses, on) })
}

// Drops implements overlay.Relay. The counts begin again with each relay.
func (c *Client) Drops() map[string]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.relay.running() {
		return nil
	}
	r, _ := c.relay.call(nil) // Watch reports a relay that has failed
	return r.Drops
}

// OverLimit returns how many packets the relay has dropped because of Limit, and the last sender if it is known.
func (c *Client) OverLimit() (dropped uint64, sender netip.Addr, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.relay.running() {
		return 0, netip.Addr{}, nil
	}
	r, err := c.relay.call(nil)
	return r.Drops[dropLimit], r.Limited, err
}

// Watch implements overlay.Relay. It reports at most one end per second, in case relays end as soon as they start.
func (c *Client) Watch(ctx context.Context, changed func()) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.ended:
			changed()
			tick.Sleep(ctx, time.Second)
		}
	}
}

// Close implements overlay.Relay.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	relay := c.relay
	if c.relay = nil; !relay.running() {
		return nil
	}
	return relay.conn.Close()
}
