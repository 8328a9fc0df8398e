package selftest

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/portcheck"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// callers is the maximum number of nodes that are asked, one after another, to run the test.
const callers = 3

// checkFromPeer has another node connect to a published port of this node. It returns nil if no node could run the test.
func (e *Examiner) checkFromPeer(ctx context.Context, n *node.Node, at netip.AddrPort, word string) []doctor.PortCall {
	nodes, dead := slices.Clone(e.cfg.Dataplane.View().Nodes), e.cfg.Dataplane.Masked()
	m := n.Record()
	managers := map[string]string{}
	for _, p := range m.Managers {
		managers[p.NodeID] = p.Addr
	}
	nodes = slices.DeleteFunc(nodes, func(p protocol.Node) bool {
		return p.ID == m.NodeID || p.Down || dead[p.ID] || n.Manager == nil && managers[p.ID] == ""
	})
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	for _, p := range nodes[:min(callers, len(nodes))] {
		var failure string
		var err error
		if n.Manager != nil {
			failure, err = portcheck.AskNode(ctx, n.Manager.Nodes(), p.ID, at, word)
		} else {
			failure, err = portcheck.AskManager(ctx, n.Client, managers[p.ID], at.Port(), word)
		}
		if err == nil {
			return []doctor.PortCall{{By: p.Hostname, Error: failure}}
		}
		e.log.Debug("node cannot test a published port", "node", p.Hostname, "error", err)
	}
	return nil
}
