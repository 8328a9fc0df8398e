package dispatcher

import (
	"math"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/tick"
)

// nodesPerPeriod is the number of nodes for which the heartbeat period and the lease grow by their configured values. So managers
// handle at most this many heartbeats in Config.Heartbeat, whatever the size of the cluster. Traffic leaves a dead node no later
// for that, because gossip detects it; only its tasks are replaced later.
const nodesPerPeriod = 1500

// heartbeat is the heartbeat message of all sessions.
type heartbeat struct {
	message          *protocol.Message
	lease, downAfter time.Duration
}

// minPeriod is the shortest heartbeat period. Relaying a heartbeat to the leader must fit into the lease.
const minPeriod = 500 * time.Millisecond

// scaleHeartbeat sets the period and the lease for a number of nodes and the period in the cluster's spec. All managers choose the same. A
// longer period in the spec only delays the moment at which a node is down, so that nodes still leave a dead manager quickly.
func (d *Dispatcher) scaleHeartbeat(nodes int, requested time.Duration) {
	period, lease, downAfter := d.cfg.Heartbeat, d.cfg.Lease, time.Duration(0)
	if requested != store.DefaultHeartbeat {
		requested = min(max(requested, minPeriod), math.MaxInt64/4)
		period, lease, downAfter = min(period, requested), min(lease, 3*requested), 3*requested
	}
	factor := time.Duration(1 + nodes/nodesPerPeriod)
	period, lease, downAfter = factor*period, factor*lease, max(factor*lease, downAfter)
	if old := d.heartbeat.Load(); old != nil && old.message.Heartbeat == period && old.downAfter == downAfter {
		return
	}
	m := &protocol.Message{Heartbeat: period}
	d.heartbeat.Store(&heartbeat{m, lease, downAfter})
}

// period returns the current heartbeat period.
func (d *Dispatcher) period() time.Duration { return d.heartbeat.Load().message.Heartbeat }

// downAfter returns how long a node stays up without a heartbeat.
func (d *Dispatcher) downAfter() time.Duration { return d.heartbeat.Load().downAfter }

// lease returns how long a node may be silent before it counts as late. It is downAfter, unless the administrator has set a longer period.
func (d *Dispatcher) lease() time.Duration { return d.heartbeat.Load().lease }

// untilHeartbeat returns the time until the next heartbeat is due. The heartbeats of all sessions
// are due at the same time, because one wake-up for a thousand sessions costs less than a thousand.
func (d *Dispatcher) untilHeartbeat() time.Duration { return tick.Next(d.period()) }
