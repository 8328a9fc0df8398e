package dataplane

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

var checkLimits = rpc.Fanout{Parallel: 16, Each: 10 * time.Second}

// netChecks compares the desired state of the data plane with the kernel, on a manager for all nodes. If a node does not
// respond, its report contains the error. Concurrent requests share the result.
func (h *Handlers) netChecks(w http.ResponseWriter, r *http.Request) error {
	c, manager := h.Node.Manager()
	if !manager {
		report, err := h.checkSelf(r.Context())
		if err != nil {
			return err
		}
		wire.Reply(w, http.StatusOK, observe.Reports{Reports: []observe.Report{report}, Partial: true})
		return nil
	}
	reports, err := h.checks.Do(r.Context(), func(ctx context.Context) (observe.Reports, error) { return checkNodes(ctx, c), nil })
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, reports)
	return nil
}

func checkNodes(ctx context.Context, c member.Control) observe.Reports {
	var nodes []*store.Node
	c.Store().View(func(v *store.View) { nodes = slices.Clone(v.Nodes()) })
	slices.SortFunc(nodes, func(a, b *store.Node) int { return strings.Compare(a.Hostname(), b.Hostname()) })
	reports := make([]observe.Report, len(nodes))
	rpc.AskAll(ctx, nodes, checkLimits, tunnel.Ask[observe.Report](c.Nodes(), report.NetPath+"check"), func(i int, r observe.Report, err error) {
		if err != nil {
			r.Error = err.Error()
		}
		r.Node, r.Hostname = nodes[i].ID, nodes[i].Hostname()
		reports[i] = r
	})
	return observe.Reports{Reports: reports}
}
