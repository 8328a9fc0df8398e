package node

import (
	"context"

	"github.com/meshd/meshd/orchestrator/agent/witness"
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
