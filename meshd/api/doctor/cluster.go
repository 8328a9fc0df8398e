package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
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
