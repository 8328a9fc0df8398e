package mesh

import (
	"context"
	"errors"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tunnel"
)

// NetPath is the path prefix of reports about a node's data plane. A node serves them on its socket and, for managers,
// through its tunnel.
const NetPath = "/mesh/net/"

var errDown = errors.New("the node is down")

// getReport gets a report from another node and decodes it into out. name is the path of the report below NetPath.
func getReport(ctx context.Context, c member.Control, n *store.Node, name string, timeout time.Duration, out any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return tunnel.Get(ctx, c.Nodes(), n.ID, NetPath+name, out)
}
