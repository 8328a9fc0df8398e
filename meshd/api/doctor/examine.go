// Package doctor handles the API requests of "meshctl doctor", and those that list and silence problems.
//
// A manager asks all nodes to run their diagnostic checks at the same time, compares their reports, and adds the list of problems. A worker
// checks only itself. The checks are in meshd/doctor and meshd/selftest.
package doctor

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// examineNode examines one node. Its type needs Linux, and meshctl does not call it.
var examineNode = endpoint.Get[doctor.Report](report.NetPath+"doctor", access.Administer, endpoint.PerNode)

var errNoExaminer = fault.New(http.StatusNotImplemented, "this daemon does not support examinations")

// Examiner examines this machine and its connections to other nodes.
type Examiner interface {
	// Examine runs the checks of this machine.
	Examine(ctx context.Context) doctor.Report
	// TryContainer tests the network from inside a container on this node.
	TryContainer(ctx context.Context) ([]doctor.Finding, error)
	// CheckLinks probes the paths to some other nodes.
	CheckLinks(ctx context.Context) []doctor.Finding
}

// Prober calls other nodes.
type Prober interface {
	// WhySilent calls a node, and returns why that fails, or "" if it does not.
	WhySilent(ctx context.Context, nodeID string, dataAddr netip.Addr) (why, advice string)
}

// Handlers handles the requests for examinations and problems.
type Handlers struct {
	Node member.Node
	// Examiner and Prober may be nil.
	Examiner Examiner
	Prober   Prober
	Ports    spec.NodePorts
	// Checks are the same as those that fill the list of problems.
	Checks []check.Check
	// Concurrent requests share the results of these. fullExaminations start a container on every node.
	examinations, fullExaminations throttle.Shared[doctor.Reports]
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		member.HandleRaw(h.Node, report.Diagnose.Spec, h.examineAll),
		member.Handle(h.Node, examineNode, h.examineSelf),
		member.Handle(h.Node, report.TryContainer, h.trySelf),
		member.HandleList(h.Node, report.ListProblems, listProblems),
		member.Handle(h.Node, report.SilenceProblem, h.silence),
		member.Handle(h.Node, report.UnsilenceProblem, unsilence),
	}
}

const (
	// examineTimeout limits how long a manager waits for the examination of one node.
	examineTimeout = 30 * time.Second
	// maxExaminations is the number of attempts before a connection between nodes counts as blocked. A node that starts its
	// examination late misses the packets of the others.
	maxExaminations = 3
)

func (h *Handlers) examineSelf(r member.Request, _ endpoint.None) (doctor.Report, error) {
	if h.Examiner == nil {
		return doctor.Report{}, errNoExaminer
	}
	return h.Examiner.Examine(r.Context()), nil
}

// examineAll examines all nodes if this node is a manager, and otherwise only this node. Concurrent requests share the result.
func (h *Handlers) examineAll(w http.ResponseWriter, r *http.Request, _ member.Control) error {
	c, manager := h.Node.Manager()
	if !manager && h.Examiner == nil {
		return errNoExaminer
	}
	all := wire.IsSet(r, paramTryAll)
	shared := &h.examinations
	if all {
		shared = &h.fullExaminations
	}
	reports, err := shared.Do(r.Context(), func(ctx context.Context) (doctor.Reports, error) {
		if !manager {
			report := h.examineWithContainer(ctx)
			cluster := slices.Concat(h.silentPeers(ctx, nil, nil), h.membershipFindings(ctx, report), h.examine(ctx, nil, nil))
			return doctor.Reports{Reports: []doctor.Report{report}, Cluster: cluster}, nil
		}
		return h.examineCluster(ctx, c, all), nil
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, reports)
	return nil
}

// examineCluster examines all nodes and evaluates their reports together. tryAll tells whether every node starts a
// container, or only some.
func (h *Handlers) examineCluster(ctx context.Context, c member.Control, tryAll bool) doctor.Reports {
	var (
		nodes                    []*store.Node
		dataPathPort, gossipPort uint16
	)
	c.Store().View(func(v *store.View) {
		nodes, gossipPort = slices.Clone(v.Nodes()), h.Ports.In(v).Gossip
		if stored := v.Cluster(); stored != nil {
			dataPathPort = uint16(stored.DataPathPort)
		}
	})
	slices.SortFunc(nodes, func(a, b *store.Node) int { return cmp.Compare(a.Hostname(), b.Hostname()) })
	containerTrials := make(chan trials, 1)
	go func() { containerTrials <- tryNodes(ctx, c, nodes, h.Node.Status().NodeID, tryAll) }()
	reports, skews := examineNodes(ctx, c, nodes)
	evaluate := func() []doctor.Finding {
		return doctor.CompareConnections(reports, cmp.Or(dataPathPort, ports.Default().DataPath), gossipPort)
	}
	connections := evaluate()
	for range maxExaminations - 1 {
		if !slices.ContainsFunc(connections, func(f doctor.Finding) bool { return f.Level == doctor.Problem }) {
			break
		}
		again, _ := examineNodes(ctx, c, nodes)
		doctor.MergeReports(reports, again)
		connections = evaluate()
	}
	for i := range reports {
		if reports[i].Error == "" && reports[i].Node != h.Node.Status().NodeID {
			reports[i].Findings = append(reports[i].Findings, skews[i])
		}
	}
	containers := <-containerTrials
	containers.addTo(reports)
	reports = h.withOwnReport(ctx, reports)
	cluster := h.clusterFindings(ctx, c, nodes, reports)
	return doctor.Reports{Reports: reports, Cluster: slices.Concat(cluster, h.silentPeers(ctx, nodes, reports), connections, containers.summary())}
}

// withOwnReport examines this machine directly if it has sent no report. A manager asks even itself through a session, which needs a valid
// certificate, and after a restart a quorum.
func (h *Handlers) withOwnReport(ctx context.Context, reports []doctor.Report) []doctor.Report {
	i := slices.IndexFunc(reports, func(r doctor.Report) bool { return r.Node == h.Node.Status().NodeID })
	switch {
	case h.Examiner == nil:
	case i < 0:
		return append(reports, h.Examiner.Examine(ctx))
	case reports[i].Error != "":
		reports[i] = h.Examiner.Examine(ctx)
	}
	return reports
}

// maxFullReports is the maximum number of nodes for which reports also contain working connections.
const maxFullReports = 100

// examineNodes examines all nodes at the same time, because they send each other packets. It also returns a finding about
// each node's clock.
func examineNodes(ctx context.Context, c member.Control, nodes []*store.Node) ([]doctor.Report, []doctor.Finding) {
	reports, skews := make([]doctor.Report, len(nodes)), make([]doctor.Finding, len(nodes))
	examine := func(ctx context.Context, n *store.Node) (r doctor.Report, err error) {
		// Without a leader the stored state is stale, so nodes that are down are asked too.
		err = tunnel.Get(ctx, c.Nodes(), n.ID, examineNode.Path, &r)
		if err != nil && n.Status.State == swarm.NodeStateDown {
			err = tunnel.ErrDown
		}
		return r, err
	}
	rpc.AskAll(ctx, nodes, rpc.Fanout{Each: examineTimeout}, examine, func(i int, r doctor.Report, err error) {
		if err != nil {
			r.Error = err.Error()
		}
		skews[i] = doctor.Skew(r, time.Now())
		r.Node, r.Hostname = nodes[i].ID, nodes[i].Hostname()
		if len(nodes) > maxFullReports {
			r.Trim()
		}
		reports[i] = r
	})
	return reports, skews
}
