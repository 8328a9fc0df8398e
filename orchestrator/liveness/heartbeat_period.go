package liveness

import (
	"math"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// nodesPerPeriod is the number of nodes for which the heartbeat period and the lease grow by their configured values. So managers
// handle at most this many heartbeats in Config.Heartbeat, whatever the size of the cluster. Traffic leaves a dead node no later
// for that, because gossip detects it; only its tasks are replaced later.
const nodesPerPeriod = 1500

// timing holds the results of Period, lease and downAfter.
type timing struct{ period, lease, downAfter time.Duration }

// minPeriod is the shortest heartbeat period. Relaying a heartbeat to the leader must fit into the lease.
const minPeriod = 500 * time.Millisecond

// scaleHeartbeat sets the period and the lease for a number of nodes and the period in the cluster's spec. All managers choose the same. A
// longer period in the spec only delays the moment at which a node is down, so that nodes still leave a dead manager quickly.
func (m *Monitor) scaleHeartbeat(nodes int, requested time.Duration) {
	period, lease, downAfter := m.cfg.Heartbeat, m.cfg.Lease, time.Duration(0)
	if requested != store.DefaultHeartbeat {
		requested = min(max(requested, minPeriod), math.MaxInt64/4)
		period, lease, downAfter = min(period, requested), min(lease, 3*requested), 3*requested
	}
	factor := time.Duration(1 + nodes/nodesPerPeriod)
	m.timing.Store(&timing{factor * period, factor * lease, max(factor*lease, downAfter)})
}

// Period returns the current heartbeat period.
func (m *Monitor) Period() time.Duration { return m.timing.Load().period }

// downAfter returns how long a node stays up without a heartbeat.
func (m *Monitor) downAfter() time.Duration { return m.timing.Load().downAfter }

// lease returns how long a node may be silent before it counts as late. It is downAfter, unless the administrator has set a longer period.
func (m *Monitor) lease() time.Duration { return m.timing.Load().lease }
