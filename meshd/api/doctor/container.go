package doctor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const (
	// paramTryAll is the query parameter that starts a container on every node.
	paramTryAll = "try-all"
	// defaultTrials is the maximum number of nodes that start a container without paramTryAll. Each container needs an
	// address and five entries in the raft log.
	defaultTrials = 10
)

var trialLimits = rpc.Fanout{Parallel: 16, Each: 30 * time.Second}

func (h *Handlers) trySelf(r member.Request, _ endpoint.None) ([]doctor.Finding, error) {
	if h.Examiner == nil {
		return nil, fault.New(http.StatusNotImplemented, "this daemon does not support tests with a container")
	}
	return h.Examiner.TryContainer(r.Context())
}

// examineWithContainer examines this node and, if it is in a swarm, tests the network from inside a container.
func (h *Handlers) examineWithContainer(ctx context.Context) doctor.Report {
	container := make(chan []doctor.Finding, 1)
	go func() {
		var found []doctor.Finding
		if h.Node.Status().State == swarm.LocalNodeStateActive {
			found, _ = h.Examiner.TryContainer(ctx) // fails if the node has just left the swarm or the request has ended
		}
		container <- found
	}()
	report := h.Examiner.Examine(ctx)
	report.Findings = append(report.Findings, <-container...)
	return report
}

// trials contains the findings of containers on some nodes.
type trials struct {
	found map[int][]doctor.Finding // by the node's index in the list of nodes
	nodes int                      // length of the list of nodes
}

// tryNodes tests the network from inside a container on all nodes, or on random nodes that include self.
func tryNodes(ctx context.Context, c member.Control, nodes []*store.Node, self string, all bool) trials {
	order := rand.Perm(len(nodes))
	if !all && len(order) > defaultTrials {
		for i, at := range order {
			if nodes[at].ID == self {
				order[0], order[i] = order[i], order[0]
			}
		}
		order = order[:defaultTrials]
	}
	out := trials{map[int][]doctor.Finding{}, len(nodes)}
	try := func(ctx context.Context, at int) ([]doctor.Finding, error) {
		return member.AskNode(c, report.TryContainer)(ctx, nodes[at])
	}
	rpc.AskAll(ctx, order, trialLimits, try, func(i int, found []doctor.Finding, err error) {
		if err != nil && !errors.Is(err, tunnel.ErrDown) { // the node's report already says that it is down
			found = []doctor.Finding{{
				Check: "containers", Level: doctor.Skipped, Says: fmt.Sprintf("skipped the DNS, egress and published-port checks: %v", err),
				Advice: "see journalctl -u meshd there",
			}}
		}
		out.found[order[i]] = found
	})
	return out
}

// addTo adds the findings to the nodes' reports.
func (t trials) addTo(reports []doctor.Report) {
	for i, found := range t.found {
		if reports[i].Error == "" {
			reports[i].Findings = append(reports[i].Findings, found...)
		}
	}
}

// summary returns a finding with the number of tested nodes, or nil if all nodes were tested.
func (t trials) summary() []doctor.Finding {
	if len(t.found) == t.nodes {
		return nil
	}
	return []doctor.Finding{{
		Check: "containers", Level: doctor.OK, Says: fmt.Sprintf("%d of %d nodes tested DNS, egress and published ports from a container", len(t.found), t.nodes),
		Advice: "meshctl doctor --try-all has all of them do so",
	}}
}
