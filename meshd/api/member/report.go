package member

import (
	"context"
	"errors"
	"time"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

var ErrDown = errors.New("the node is down")

// GetReport gets a report from another node and decodes it into out. name is the path of the report below NetPath.
func GetReport(ctx context.Context, c Control, n *store.Node, name string, timeout time.Duration, out any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return tunnel.Get(ctx, c.Nodes(), n.ID, report.NetPath+name, out)
}
