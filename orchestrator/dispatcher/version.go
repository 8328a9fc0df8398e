package dispatcher

import (
	"context"
	"maps"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkVersion returns an error if the meshd of a node is too old. Its agent keeps trying then, and leaves the containers alone.
func (d *Dispatcher) checkVersion(ctx context.Context, node string, req protocol.SessionRequest) error {
	var asking store.Node
	asking.ID, asking.Description = node, protocol.PrintableDescription(req.Description)
	refusal := asking.CheckVersion()
	if refusal == nil {
		return nil
	}
	d.warn(node, "session rejected", "error", refusal)
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	// The list of problems takes the version from the store. After a failure, the node's next attempt stores it.
	_ = store.Transact(ctx, d.cfg.Store, d.cfg.Proposer, func(tx *store.Tx) error {
		n, labels := tx.Node(node), asking.Description.Engine.Labels
		if n == nil || n.DataAddr != req.DataAddr || maps.Equal(n.Description.Engine.Labels, labels) {
			return nil // a machine at another address may be a copy from before the upgrade
		}
		next := *n
		next.Description.Engine.Labels = labels
		tx.Update(&next)
		return nil
	})
	return refusal
}
