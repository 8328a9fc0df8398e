package node

import (
	"context"
	"net/netip"

	"github.com/meshd/meshd/orchestrator/agent/witness"
	"github.com/meshd/meshd/orchestrator/store"
)

// keepWitness keeps a witness waiting until ctx ends. Until the node's first session, that of an earlier daemon speaks for it.
func (n *Node) keepWitness(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-n.admitted:
	}
	n.cfg.Witness.Run(ctx, func() witness.Node {
		w := witness.Node{Credentials: n.Keeper.Export(), Managers: addrsOf(n.Record().Managers)}
		if n.Manager != nil {
			w.Source = n.Record().AdvertiseAddr.Addr()
		}
		return w
	})
}

// daemonResponds pings another node by gossip. Only that node responds to its ID, and the keys of gossip depend on no clock.
func (n *Node) daemonResponds(ctx context.Context, other *store.Node) bool {
	return n.Liveness.Ping(ctx, other.ID, netip.AddrPortFrom(other.DataAddr, n.cfg.Ports.Gossip)) == nil
}
