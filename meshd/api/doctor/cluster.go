package doctor

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// conflicts returns a finding for each node that reports a name or an address of another node.
func conflicts(nodes []*store.Node) []doctor.Finding {
	var out []doctor.Finding
	for _, n := range nodes {
		if identity.IsConflict(n.Status.Message) {
			out = append(out, doctor.Conflict(cmp.Or(n.Hostname(), n.ID), n.Status.Message))
		}
	}
	return out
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

// failedBackups returns a finding for each schedule whose last backup failed.
func failedBackups(c member.Control) []doctor.Finding {
	var out []doctor.Finding
	for _, b := range backup.All(c.Store()) {
		if b.Last.Error != "" {
			out = append(out, doctor.Backup(b.ID, b.Last.Error))
		}
	}
	return out
}
