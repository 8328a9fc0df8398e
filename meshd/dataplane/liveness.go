package dataplane

import (
	"context"
	"log/slog"
	"net/netip"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/gossip"
)

// Liveness detects unreachable nodes by gossip and reports them to Dataplane.Mask. The managers tell it which nodes to watch, and the
// keys. It detects failures without them.
//
//	GOROUTINE  OWNS                ENDS WITH
//	gossip     see package gossip  Run's ctx
//	masker     calls to Mask       Run's ctx
type Liveness struct {
	cfg    LivenessConfig
	gossip *gossip.Gossip
}

// LivenessConfig configures Liveness.
type LivenessConfig struct {
	NodeID string
	// Addr is the address of this node's gossip. All nodes of a cluster use the same port.
	Addr netip.AddrPort
	// Mask is called with the unreachable and the doubted nodes whenever they change.
	Mask   func(dead, doubted map[string]bool)
	Logger *slog.Logger
}

// NewLiveness returns a Liveness that watches no node before Run.
func NewLiveness(cfg LivenessConfig) *Liveness {
	return &Liveness{cfg: cfg, gossip: gossip.New(gossip.Config{NodeID: cfg.NodeID, Addr: cfg.Addr, Logger: cfg.Logger})}
}

// Learn updates the nodes to watch and the keys from a view.
func (l *Liveness) Learn(v agent.View) {
	if err := l.gossip.SetKeys(v.GossipKeys); err != nil {
		l.cfg.Logger.Error("invalid gossip keys from managers", "error", err)
	}
	var members []gossip.Member
	self := protocol.NodeByID(v.Nodes, l.cfg.NodeID)
	for _, n := range v.Nodes {
		addr := netip.AddrPortFrom(v.Encryption.GossipAddr(self, n), l.cfg.Addr.Port())
		members = append(members, gossip.Member{ID: n.ID, Addr: addr, GivenUp: n.Down, Serves: n.Responds, Leaving: n.Stopping})
	}
	l.gossip.SetSeeds(members)
}

// Leave tells the other nodes that this node is shutting down.
func (l *Liveness) Leave() {
	if err := l.gossip.Leave(); err != nil {
		l.cfg.Logger.Warn("cannot announce shutdown to all nodes", "error", err)
	}
}

// Peers returns the connection to the other nodes.
func (l *Liveness) Peers() *gossip.Gossip { return l.gossip }

// Err returns why this node cannot watch the others, or nil if it can.
func (l *Liveness) Err() error { return l.gossip.Err() }

// Ping returns an error if a node does not answer by UDP at its gossip port.
func (l *Liveness) Ping(ctx context.Context, node string, at netip.AddrPort) error {
	return l.gossip.Ping(ctx, node, at)
}

// Run watches the other nodes until ctx ends.
func (l *Liveness) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return l.gossip.Run(ctx) })
	g.Go(func() error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-l.gossip.Changes():
				l.cfg.Mask(l.gossip.Down(), l.gossip.Doubted())
			}
		}
	})
	return g.Wait()
}
