package doctor

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// quorum asks the managers, since only a leader keeps their stored state up to date. It also returns the IDs of those that are silent.
func quorum(ctx context.Context, c member.Control, nodes []*store.Node, hasLeader bool) (doctor.Finding, []string) {
	voters := c.Probe(ctx)
	f := doctor.Quorum(voters.Voters, voters.Voters-len(voters.Silent), hasLeader)
	var silent []string
	for _, n := range nodes {
		if slices.Contains(voters.Silent, n.ID) {
			silent = append(silent, n.Hostname())
		}
	}
	if len(silent) > 0 {
		f.Says += "; no response from " + strings.Join(silent, ", ")
	}
	return f, voters.Silent
}

// silentPeers says why other nodes do not respond. It calls the managers, and the nodes that have sent no report. reports begins with one
// for each of nodes.
func (h *Handlers) silentPeers(ctx context.Context, nodes []*store.Node, reports []doctor.Report) (out []doctor.Finding) {
	const timeout = 5 * time.Second
	type peer struct {
		id, name string
		addr     netip.Addr
		listed   bool
	}
	status := h.Node.Status()
	var peers []peer
	for _, m := range status.Managers {
		if m.NodeID != status.NodeID && !slices.ContainsFunc(nodes, func(n *store.Node) bool { return n.ID == m.NodeID }) {
			peers = append(peers, peer{id: m.NodeID, name: "manager " + m.NodeID})
		}
	}
	for i, n := range nodes {
		if reports[i].Error != "" && n.DataAddr.IsValid() && n.Why() != reasons.Left {
			peers = append(peers, peer{n.ID, n.Hostname(), n.DataAddr, reports[i].Listed})
		}
	}
	if h.Prober == nil {
		return nil
	}
	ask := func(ctx context.Context, p peer) (doctor.Finding, error) {
		why, advice := h.Prober.WhySilent(ctx, p.id, p.addr)
		return doctor.Unresponsive(p.name, why, advice), nil
	}
	rpc.AskAll(ctx, peers, rpc.Fanout{Total: timeout}, ask, func(i int, f doctor.Finding, _ error) {
		if peers[i].listed {
			f.Level = doctor.Skipped // the list counts it
		}
		if f.Advice != "" {
			out = append(out, f)
		}
	})
	slices.SortFunc(out, func(a, b doctor.Finding) int { return strings.Compare(a.Says, b.Says) })
	return out
}

// membershipFindings returns what a node that is not a manager knows about its swarm, or nil if it is in none.
func (h *Handlers) membershipFindings(ctx context.Context, own doctor.Report) []doctor.Finding {
	switch st := h.Node.Status(); st.State {
	case swarm.LocalNodeStateActive:
		if h.Examiner == nil {
			return doctor.WorkerConnections(own)
		}
		return append(h.Examiner.CheckLinks(ctx), doctor.WorkerConnections(own)...)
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
