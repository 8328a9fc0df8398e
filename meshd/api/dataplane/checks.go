package dataplane

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// checkTimeout limits how long a manager waits for the report of one node.
	checkTimeout = 10 * time.Second
	// parallelChecks is the maximum number of nodes that a manager queries at the same time.
	parallelChecks = 16
)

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
	var g errgroup.Group
	g.SetLimit(parallelChecks)
	for i, n := range nodes {
		g.Go(func() error {
			var err error
			if n.Status.State == swarm.NodeStateDown {
				err = member.ErrDown
			} else {
				err = member.GetReport(ctx, c, n, "check", checkTimeout, &reports[i])
			}
			if err != nil {
				reports[i] = observe.Report{Error: err.Error()}
			}
			reports[i].Node, reports[i].Hostname = n.ID, n.Hostname()
			return nil
		})
	}
	_ = g.Wait() // the reports contain the errors
	return observe.Reports{Reports: reports}
}
