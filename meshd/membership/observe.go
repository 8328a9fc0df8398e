package membership

import (
	"context"
	"time"

	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/orchestrator/store"
)

// observeTimeout is the timeout for this manager's dispatcher to process the changes in its store.
const observeTimeout = time.Second

// Observe returns the state of this node in the swarm, for metrics.
func (m *Membership) Observe() observe.Member {
	n := m.Node()
	if n == nil {
		return observe.Member{}
	}
	out := observe.Member{CertificateExpires: n.Keeper.NotAfter(), Tasks: n.Agent.TaskStates()}
	if n.Manager != nil {
		stats := n.Manager.Stats()
		out.Raft = &stats
		if stats.Leading {
			cluster := n.Manager.ClusterStats()
			out.Cluster = &cluster
			n.Manager.Store().View(func(v *store.View) { out.Problems = problems.Show(v, true, n.Manager.Trouble(), "") })
		}
		ctx, cancel := context.WithTimeout(m.ctx, observeTimeout)
		defer cancel()
		var err error
		if out.Watched, out.Lags, err = n.Manager.Lags(ctx); err != nil {
			m.log.Warn("cannot determine which nodes lag", "error", err)
		}
	}
	return out
}
