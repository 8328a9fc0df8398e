// Package liveness detects failed nodes, and stores the status of each node in its node object. Every manager runs a
// [Monitor].
//
// Every request of a node counts as a heartbeat (ledger.go). Followers relay the heartbeats, and the acknowledgements
// that come with them, to the leader (relay.go). The leader checks whether the nodes' leases have expired
// (dead_nodes.go). A follower that cannot reach the leader ends its sessions only if other managers can reach it
// (cutoff.go). Large clusters have a longer heartbeat period (heartbeat_period.go).
//
// Before the leader marks a node as down, it probes the host (probe.go), so that a restart of the daemon does not move
// tasks. Once the node is down, only the reports of its witness process show that its tasks still run (witness.go,
// package witness).
package liveness

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Config holds the dependencies and settings of a Monitor. Store, Proposer, Leader and Caller
// must be set.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	// Leader returns the current leader, and whether it is this manager. nodeID and addr are empty
	// if there is no leader.
	Leader func() (nodeID, addr string, isMe bool)
	// NodeID is the ID of this manager's node.
	NodeID string
	// Caller sends requests to other managers.
	Caller rpc.Caller
	// Members returns the control addresses of the managers by node ID, from raft's configuration.
	// If it is nil, the addresses in the node objects stay as they are.
	Members func() map[string]string
	// HostResponds reports whether a host responds although its node sends no heartbeats. Such a node is
	// marked down only after DaemonGrace more. If it is nil, hosts are not probed.
	HostResponds func(ctx context.Context, addr netip.Addr) bool
	// DaemonResponds reports whether the meshd of a node responds to a request that only it can answer. It may be nil.
	DaemonResponds func(ctx context.Context, n *store.Node) bool
	// Heartbeat is the heartbeat period that agents are told, and the longest time without a
	// message on a session. Default 1 s.
	Heartbeat time.Duration
	// Lease is how long a node stays up without a heartbeat. Default 3 s. Both grow in large clusters; see
	// nodesPerPeriod.
	Lease time.Duration
	// Relay is how often followers report to the leader, and how often the leader checks
	// leases that are about to expire. Default 250 ms.
	Relay time.Duration
	// Coalesce is the minimum time between two relays or checks of leases, two messages of a session, and two batches of
	// reports. Default 20 ms.
	Coalesce time.Duration
	Logger   *slog.Logger
	// Clock returns the time for leases. Default time.Now.
	Clock func() time.Time
}

// SetDefaults fills in the settings that are zero.
func (cfg *Config) SetDefaults() {
	cfg.Heartbeat = cmp.Or(cfg.Heartbeat, protocol.DefaultHeartbeat)
	cfg.Lease = cmp.Or(cfg.Lease, 3*time.Second)
	cfg.Relay = cmp.Or(cfg.Relay, 250*time.Millisecond)
	cfg.Coalesce = cmp.Or(cfg.Coalesce, 20*time.Millisecond)
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
}

// Sessions are the sessions of nodes with this manager.
type Sessions interface {
	// Nodes returns the IDs of the nodes that have a session.
	Nodes() []string
	// Disconnect ends up to count sessions, so that their nodes move to other managers.
	Disconnect(count int)
}

// Monitor tracks the heartbeats and acknowledgements of nodes on one manager.
type Monitor struct {
	*ledger
	cfg      Config
	sessions Sessions
	timing   atomic.Pointer[timing]
	// reachesLeader is true while this manager leads or can reach the leader.
	reachesLeader atomic.Bool
	// heartbeatWake wakes Run before its next tick.
	heartbeatWake chan struct{}
}

// New returns a Monitor.
func New(cfg Config, sessions Sessions) *Monitor {
	cfg.SetDefaults()
	m := &Monitor{cfg: cfg, sessions: sessions, ledger: newLedger(2 * cfg.Relay), heartbeatWake: make(chan struct{}, 1)}
	m.scaleHeartbeat(0, store.DefaultHeartbeat)
	return m
}

// Register adds the routes that other managers call.
func (m *Monitor) Register(r rpc.Router) {
	r.Handle(pathRelay, rpc.Handler(m.handleRelay), certs.RoleManager)
	r.Handle(protocol.PathWitness, rpc.Handler(m.handleWitness), certs.RoleManager, certs.RoleWorker)
	r.Handle(pathReaches, m.handleReaches, certs.RoleManager)
}

// Observe must be called when a watch of the store starts, and with the events of each commit.
func (m *Monitor) Observe(v *store.View, events []store.Event) {
	m.scaleHeartbeat(v.NodeCount(), v.Cluster().Heartbeat())
	down := func(n *store.Node) bool { return n != nil && n.Status.State == swarm.NodeStateDown }
	for _, e := range events {
		old, _ := e.Old.(*store.Node)
		if next, _ := e.New.(*store.Node); down(next) && !down(old) { // possibly by another manager
			m.ledger.markDown(next.ID, m.cfg.Clock())
		} else if old != nil && next == nil {
			m.ledger.forget(old.ID)
		}
	}
}

// Ack records an acknowledgement, which is also a heartbeat, unless the node is not in the store. It keeps a.Networks.
func (m *Monitor) Ack(node string, a protocol.Ack) {
	if !m.knows(node) {
		return
	}
	m.recordKnownHeartbeat(node)
	if m.ledger.recordAck(node, a, m.cfg.Clock()) {
		if _, _, me := m.cfg.Leader(); !me {
			tick.Wake(m.heartbeatWake) // a drain on the leader may wait for it
		}
	}
}

// knows reports whether a node is in the store. The heartbeats and acknowledgements of others would stay in the ledger
// for good. A node that leaves before its first session is removed, but keeps its certificate.
func (m *Monitor) knows(node string) (known bool) {
	m.cfg.Store.View(func(v *store.View) { known = v.Node(node) != nil })
	return known
}

// Heartbeat records a heartbeat of a node, unless the node is not in the store.
func (m *Monitor) Heartbeat(node string) {
	if m.knows(node) {
		m.recordKnownHeartbeat(node)
	}
}

// recordKnownHeartbeat records a heartbeat, and updates the node's state at once if it was down.
func (m *Monitor) recordKnownHeartbeat(node string) {
	if m.ledger.recordHeartbeat(node, m.cfg.Clock(), m.lease()) {
		tick.Wake(m.heartbeatWake)
	}
}
