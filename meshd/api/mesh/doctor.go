package mesh

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/addresses"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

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
	reports, err := shared.do(r.Context(), func(ctx context.Context) (doctor.Reports, error) {
		if !manager {
			report := h.examineWithContainer(ctx)
			return doctor.Reports{Reports: []doctor.Report{report}, Cluster: append(h.membershipFindings(report), h.httpsFindings(ctx)...)}, nil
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
		if cluster := v.Cluster(); cluster != nil {
			dataPathPort = uint16(cluster.DataPathPort)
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
	return doctor.Reports{Reports: reports, Cluster: slices.Concat(
		[]doctor.Finding{quorum(ctx, c, nodes), doctor.ClusterLevel(levelOf(c))}, nodeLimitFindings(c), conflicts(nodes), failedBackups(c), troubleFindings(c),
		volumeFindings(c), imageFindings(c), deployFindings(c), renameFindings(c), labelFindings(c), policyFindings(ctx, c), addresses.Findings(ctx, c),
		taskFindings(c), visitorFindings(ctx, c), accessFindings(ctx, c), h.httpsFindings(ctx), connections, containers.summary(),
	)}
}

// membershipFindings returns what a node that is not a manager knows about its swarm, or nil if it is in none.
func (h *Handlers) membershipFindings(own doctor.Report) []doctor.Finding {
	switch st := h.Node.Status(); st.State {
	case swarm.LocalNodeStateActive:
		return doctor.JudgeWorker(own)
	case swarm.LocalNodeStateLocked:
		return []doctor.Finding{doctor.Inactive("this manager is locked", "docker swarm unlock")}
	case swarm.LocalNodeStatePending:
		return []doctor.Finding{doctor.Inactive("this node is still connecting to its swarm", "if that lasts, see journalctl -u meshd")}
	case swarm.LocalNodeStateError:
		return []doctor.Finding{doctor.Inactive(st.Error, "journalctl -u meshd has the details")}
	default:
		return nil
	}
}

// maxFullReports is the maximum number of nodes for which reports also contain working connections.
const maxFullReports = 100

// examineNodes examines all nodes at the same time, because they send each other packets. It also returns a finding about
// each node's clock.
func examineNodes(ctx context.Context, c member.Control, nodes []*store.Node) ([]doctor.Report, []doctor.Finding) {
	reports, skews := make([]doctor.Report, len(nodes)), make([]doctor.Finding, len(nodes))
	var g errgroup.Group
	for i, n := range nodes {
		g.Go(func() error {
			// Without a leader the stored state is stale, so nodes that are down are asked too.
			err := getReport(ctx, c, n, "doctor", examineTimeout, &reports[i])
			if err != nil && n.Status.State == swarm.NodeStateDown {
				err = errDown
			}
			if err != nil {
				reports[i] = doctor.Report{Error: err.Error()}
			}
			skews[i] = doctor.Skew(reports[i], time.Now())
			reports[i].Node, reports[i].Hostname = n.ID, n.Hostname()
			if len(nodes) > maxFullReports {
				reports[i].Trim()
			}
			return nil
		})
	}
	_ = g.Wait() // the reports contain the errors
	return reports, skews
}

// quorum asks the managers, since only a leader keeps their stored state up to date.
func quorum(ctx context.Context, c member.Control, nodes []*store.Node) doctor.Finding {
	voters := c.Probe(ctx)
	leader, _ := c.Leader()
	f := doctor.Quorum(voters.Voters, voters.Voters-len(voters.Silent), leader != "" && member.Barrier(ctx, c) == nil)
	var silent []string
	for _, n := range nodes {
		if slices.Contains(voters.Silent, n.ID) {
			silent = append(silent, n.Hostname())
		}
	}
	if len(silent) > 0 {
		f.Says += "; no response from " + strings.Join(silent, ", ")
	}
	return f
}

// nodeLimitFindings returns a finding if the swarm has nearly as many nodes as it may have.
func nodeLimitFindings(c member.Control) (out []doctor.Finding) {
	c.Store().View(func(v *store.View) {
		if says, advice := doctor.Nodes(v.NodeCount(), limits.Nodes(v.Cluster())); says != "" {
			out = append(out, doctor.Finding{Check: "nodes", Level: doctor.Problem, Says: says, Advice: advice})
		}
	})
	return out
}
