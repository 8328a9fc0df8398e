package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/memberlist"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/wellknown"
)

func (g *Gossip) config(ring *memberlist.Keyring) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = g.cfg.NodeID
	c.AdvertiseAddr, c.AdvertisePort = g.cfg.Addr.Addr().String(), int(g.cfg.Addr.Port())
	c.BindPort = c.AdvertisePort
	c.Keyring = ring
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeTimeout
	c.GossipInterval, c.GossipNodes = gossipInterval, gossipNodes
	c.EnableCompression = false // packets are tiny, and compression took a tenth of an idle daemon's CPU time
	c.SuspicionMult = suspicion
	c.AwarenessMaxMultiplier = slowdown
	c.TCPTimeout, c.PushPullInterval = streamTimeout, syncInterval
	c.DeadNodeReclaimTime = reclaim
	c.Delegate = delegate{leaving: &g.leaving, unanswered: g.addUnanswered}
	c.Alive = g.gate
	c.Logger = log.New(debugLog{g.log}, "", 0)
	if g.cfg.tune != nil {
		g.cfg.tune(c)
	}
	return c
}

// eventDelegate is called under memberlist's locks. It only records the event and wakes the loop.
type eventDelegate struct {
	c       chan struct{}
	updates chan struct{}
	gate    *gate
	roster  *roster
}

func (b eventDelegate) NotifyJoin(n *memberlist.Node) {
	b.gate.joined(n.Name)
	b.NotifyUpdate(n)
}

func (b eventDelegate) NotifyUpdate(n *memberlist.Node) {
	b.roster.put(*n)
	tick.Wake(b.c)
	tick.Wake(b.updates)
}

func (b eventDelegate) NotifyLeave(n *memberlist.Node) {
	b.gate.left(n.Name)
	b.roster.remove(n.Name)
	tick.Wake(b.c)
	tick.Wake(b.updates)
}

// delegate publishes this node's metadata, and receives reports of nodes that missed a probe.
type delegate struct {
	leaving    *atomic.Bool
	unanswered func(id string)
}

// leavingMeta is the metadata of a node that shuts down.
const leavingMeta = "leaving"

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte {
	if d.leaving.Load() {
		return []byte(leavingMeta)
	}
	return nil
}

// NotifyMsg implements memberlist.Delegate. A message is the ID of a node that missed the sender's probe.
func (d delegate) NotifyMsg(id []byte) { d.unanswered(string(id)) }

func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

func (delegate) LocalState(bool) []byte { return nil }

func (delegate) MergeRemoteState([]byte, bool) {}

// debugLog receives memberlist's log. Everything important in it is logged elsewhere.
type debugLog struct{ log *slog.Logger }

func (d debugLog) Write(line []byte) (int, error) {
	d.log.Debug(strings.TrimSpace(string(line)))
	return len(line), nil
}

// leaving returns the live members that have announced their shutdown.
func leaving(list *roster) map[string]bool {
	out := map[string]bool{}
	for _, n := range list.Members() {
		if string(n.Meta) == leavingMeta {
			out[n.Name] = true
		}
	}
	return out
}

func alive(list *roster) map[string]bool {
	out := map[string]bool{}
	for _, n := range list.Members() {
		out[n.Name] = true
	}
	return out
}

// setKeys replaces the keys of the ring. The first one encrypts. Keys are added first, then used, then
// removed, so that there is always a key that the others know.
func setKeys(ring *memberlist.Keyring, keys [][]byte) error {
	if slices.EqualFunc(ring.GetKeys(), keys, bytes.Equal) {
		return nil
	}
	for _, k := range keys {
		if err := ring.AddKey(k); err != nil {
			return fmt.Errorf("add gossip key: %w", err)
		}
	}
	if err := ring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("use gossip key: %w", err)
	}
	for _, old := range slices.Clone(ring.GetKeys()) {
		if slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) }) {
			continue
		}
		if err := ring.RemoveKey(old); err != nil {
			return fmt.Errorf("remove gossip key: %w", err)
		}
	}
	return nil
}

// create opens the ports and starts memberlist on them.
func (g *Gossip) create(ring *memberlist.Keyring) (*roster, *transport, error) {
	t, err := newTransport(bindIP(g.cfg.Addr.Addr()), g.cfg.Addr, ring, g.gate, g.receiveDirect)
	if err != nil {
		return nil, nil, fmt.Errorf("listen on port %s: %w", strconv.Itoa(int(g.cfg.Addr.Port())), err)
	}
	if err := t.serveInside(wellknown.InsideAddr(g.cfg.NodeID)); err != nil {
		g.log.Warn("no gossip with nodes behind NAT", "error", err)
	}
	c := g.config(ring)
	t.onUpdatesSent = func() { tick.Wake(g.updates) }
	c.Transport = t
	list := &roster{live: map[string]*memberlist.Node{}}
	c.Events = eventDelegate{g.wake, g.updates, g.gate, list}
	if list.Memberlist, err = memberlist.Create(c); err != nil {
		return nil, nil, errors.Join(err, t.Shutdown())
	}
	return list, t, nil
}
