// Package doctor handles the requests of "meshctl doctor". It has each node examine itself, and adds the list of problems.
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
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/httpproxy"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// Examiner examines this machine and its connections to other nodes.
type Examiner interface {
	Examine(ctx context.Context) doctor.Report
}

// Handlers handles the requests for examinations. api.Config describes the fields.
type Handlers struct {
	Node         member.Node
	Examiner     Examiner
	TryContainer func(context.Context) ([]doctor.Finding, error)
	CheckLinks   func(context.Context) []doctor.Finding
	WhySilent    func(ctx context.Context, nodeID string, dataAddr netip.Addr) (why, advice string)
	Proxy        httpproxy.Handlers
	Ports        spec.NodePorts
	// Concurrent requests share the results of these. fullExaminations start a container on every node.
	examinations, fullExaminations throttle.Shared[doctor.Reports]
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/mesh/doctor", h.examineAll, access.Administer),
		wire.NewRoute(http.MethodGet, report.NetPath+"doctor", h.examineSelf, access.Administer),
		wire.NewRoute(http.MethodGet, report.NetPath+"try", h.trySelf, access.Administer),
	}
}

const (
	// examineTimeout limits how long a manager waits for the examination of one node.
	examineTimeout = 30 * time.Second
	// maxExaminations is the number of attempts before a connection between nodes counts as blocked. A node that starts its
	// examination late misses the packets of the others.
	maxExaminations = 3
)

// examineSelf examines this node only.
func (h *Handlers) examineSelf(w http.ResponseWriter, r *http.Request) error {
	if h.Examiner == nil {
		return fault.New(http.StatusNotImplemented, "this daemon does not support examinations")
	}
	wire.Reply(w, http.StatusOK, h.Examiner.Examine(r.Context()))
	return nil
}

// examineAll examines all nodes if this node is a manager, and otherwise only this node. Concurrent requests share the result.
func (h *Handlers) examineAll(w http.ResponseWriter, r *http.Request) error {
	c, manager := h.Node.Manager()
	if !manager && h.Examiner == nil {
		return h.examineSelf(w, r)
	}
	all := wire.IsSet(r, paramTryAll)
	shared := &h.examinations
	if all {
		shared = &h.fullExaminations
	}
	reports, err := shared.Do(r.Context(), func(ctx context.Context) (doctor.Reports, error) {
		if !manager {
			report := h.examineWithContainer(ctx)
			cluster := slices.Concat(h.silentPeers(ctx, nil, nil), h.membershipFindings(ctx, report), h.httpsFindings(ctx))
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
		return doctor.Judge(reports, cmp.Or(dataPathPort, ports.Default().DataPath), gossipPort)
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
		if err = tunnel.Get(ctx, c.Nodes(), n.ID, report.NetPath+"doctor", &r); err != nil && n.Status.State == swarm.NodeStateDown {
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
