package dataplane

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

var checkLimits = rpc.Fanout{Parallel: 16, Each: 10 * time.Second}

// checkAll checks all nodes if this node is a manager. If a node does not respond, its report contains the error. Concurrent requests
// share the result.
func (h *Handlers) checkAll(r member.Request, none endpoint.None) (report.Checks, error) {
	c, manager := h.Node.Manager()
	if !manager {
		own, err := h.checkSelf(r, none)
		return report.Checks{Reports: []report.Check{own}, Partial: true}, err
	}
	return h.checks.Do(r.Context(), func(ctx context.Context) (report.Checks, error) { return checkNodes(ctx, c), nil })
}

func checkNodes(ctx context.Context, c member.Control) report.Checks {
	var nodes []*store.Node
	c.Store().View(func(v *store.View) { nodes = slices.Clone(v.Nodes()) })
	slices.SortFunc(nodes, func(a, b *store.Node) int { return strings.Compare(a.Hostname(), b.Hostname()) })
	reports := make([]report.Check, len(nodes))
	rpc.AskAll(ctx, nodes, checkLimits, member.AskNode(c, report.CheckNode), func(i int, r report.Check, err error) {
		if err != nil {
			r.Error = err.Error()
		}
		r.Node, r.Hostname = nodes[i].ID, nodes[i].Hostname()
		reports[i] = r
	})
	return report.Checks{Reports: reports}
}
