package mesh

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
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

// maxCollections is the number of reports that a manager collects from its nodes at the same time. Further requests wait.
const maxCollections = 16

// collect responds with a report for which many nodes are asked.
func (h *Handlers) collect(w http.ResponseWriter, r *http.Request, ask func() (any, error)) error {
	if h.collections.Acquire(r.Context(), 1) != nil {
		return nil // the client has disconnected
	}
	report, err := func() (any, error) {
		defer h.collections.Release(1) // before the response, which a client may read slowly
		return ask()
	}()
	if err == nil {
		wire.Reply(w, http.StatusOK, report)
	}
	return err
}
