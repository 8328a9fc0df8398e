package dispatcher

import (
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/overlay/tick"
)

// nodesPerPeriod is the number of nodes for which the heartbeat period and the lease grow by their configured values. So managers
// handle at most this many heartbeats in Config.Heartbeat, whatever the size of the cluster. Traffic leaves a dead node no later
// for that, because gossip detects it; only its tasks are replaced later.
const nodesPerPeriod = 1500

// heartbeat is the heartbeat message of all sessions. It is encoded once.
type heartbeat struct {
	message *protocol.Message
	encoded rpc.Encoded
	lease   time.Duration
}

// scaleHeartbeat sets the period and the lease for a number of nodes. All managers choose the same.
func (d *Dispatcher) scaleHeartbeat(nodes int) {
	factor := time.Duration(1 + nodes/nodesPerPeriod)
	if old := d.heartbeat.Load(); old != nil && old.message.Heartbeat == factor*d.cfg.Heartbeat {
		return
	}
	m := &protocol.Message{Heartbeat: factor * d.cfg.Heartbeat}
	encoded, _ := rpc.Encode(m) // cannot fail for a number
	d.heartbeat.Store(&heartbeat{m, encoded, factor * d.cfg.Lease})
}

// period returns the current heartbeat period.
func (d *Dispatcher) period() time.Duration { return d.heartbeat.Load().message.Heartbeat }

// lease returns how long a node stays up without a heartbeat.
func (d *Dispatcher) lease() time.Duration { return d.heartbeat.Load().lease }

// untilHeartbeat returns the time until the next heartbeat is due. The heartbeats of all sessions
// are due at the same time, because one wake-up for a thousand sessions costs less than a thousand.
func (d *Dispatcher) untilHeartbeat() time.Duration { return tick.Next(d.period()) }
