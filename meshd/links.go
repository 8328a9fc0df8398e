package meshd

import (
	"context"

	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// newLinkWatcher connects a watcher to the data plane and to the managers.
func (d *Daemon) newLinkWatcher() *linkwatch.Watcher {
	return linkwatch.New(linkwatch.Config{Overlay: d.overlay, Cluster: d.knownNodes, Ask: d.askWitness, Logger: d.log})
}

func (d *Daemon) knownNodes() (self string, nodes []protocol.Node) {
	if n := d.Node(); n != nil {
		self = n.Record().NodeID
	}
	return self, d.data.View().Nodes
}

func (d *Daemon) askWitness(ctx context.Context, q linkwatch.Question) (overlay.Arrival, error) {
	n := d.Node()
	if n == nil {
		return overlay.Arrival{}, membership.ErrNotInSwarm
	}
	return linkwatch.AskManager(ctx, n.Client, n.Agent.Manager, q)
}
