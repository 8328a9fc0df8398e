package liveness

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// A node whose lease ends is marked as down here, and orchestrator/leader/services replaces its tasks. Other nodes stop sending it traffic earlier
// and by themselves; see overlay/gossip.

// Status messages of a node that shuts down, and after it has.
const (
	StoppingMessage = "the machine is shutting down"
	stoppedMessage  = "the machine was shut down"
)

// heartbeatState is what Run keeps between its ticks.
type heartbeatState struct {
	leading  bool
	lastTick time.Time
	// leaderLedger is the ID of the leader's ledger that has all acknowledgements up to the last
	// relay.
	leaderLedger string
	leaderLoss   leaderLoss
	// overdue is set if the last check found an overdue node; see leaseCheck.overdue.
	overdue bool
	hosts   responses
}

// Run checks the leases of all nodes if this manager leads, and otherwise relays
// heartbeats to the leader. It does so at most once per Coalesce, until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var state heartbeatState
	var last time.Time
	for {
		timer.Reset(tick.Next(m.checkPeriod(state)))
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-m.heartbeatWake:
		}
		// The pause comes before the work: one after each tick would wake an idle manager once more.
		if pause := m.cfg.Coalesce - time.Since(last); pause > 0 {
			if !tick.Sleep(ctx, pause) {
				return nil
			}
		}
		select {
		case <-m.heartbeatWake:
		default:
		}
		leader, addr, me := m.cfg.Leader()
		switch {
		case me && leader == "": // not settled yet: the node objects would show no leader
		case me:
			m.checkLeases(ctx, &state, leader, addr)
		default:
			m.relay(ctx, &state, addr)
		}
		last = time.Now()
	}
}

// checkPeriod returns the time between two ticks of Run. An idle leader ticks only when it wakes up for heartbeats
// anyway, since no lease can expire before a node is overdue.
func (m *Monitor) checkPeriod(state heartbeatState) time.Duration {
	if state.leading && !state.overdue {
		return max(m.cfg.Relay, min(m.cfg.Heartbeat, m.lease()/3))
	}
	return m.cfg.Relay
}

// checkLeases updates the state of every node from its heartbeats.
func (m *Monitor) checkLeases(ctx context.Context, state *heartbeatState, leader, addr string) {
	now := m.cfg.Clock()
	m.ledger.takeNew()
	// Heartbeats that arrived while this process was suspended were not counted, so the silence may
	// be this manager's fault.
	if !state.leading || now.Sub(state.lastTick) > m.cfg.Lease/2 {
		m.ledger.startGrace(m.nodeIDs(), now)
		state.hosts = nil
	}
	state.leading, state.lastTick, state.leaderLoss, state.leaderLedger = true, now, leaderLoss{}, ""
	m.reachesLeader.Store(true)

	state.hosts = m.reachableHosts(ctx, now, state.hosts)
	check := leaseCheck{
		now: now, lease: m.downAfter(), lastHeartbeat: m.ledger.lastHeartbeat, testimony: m.ledger.testimonyOf,
		leader: leader, addr: addr, hosts: state.hosts,
	}
	if m.cfg.Members != nil {
		check.members = m.cfg.Members()
	}
	ctx, cancel := context.WithTimeout(ctx, m.lease())
	defer cancel()
	err := store.Transact(ctx, m.cfg.Store, m.cfg.Proposer, func(tx *store.Tx) error {
		state.overdue = false
		for _, n := range tx.Nodes() {
			state.overdue = state.overdue || check.overdue(n)
			if next := check.update(n); next != nil {
				tx.Update(next)
			}
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		m.cfg.Logger.Warn("cannot store node states", "error", err)
	}
	// The time that a slow quorum took does not count as silence.
	state.lastTick = m.cfg.Clock()
}

func (m *Monitor) nodeIDs() []string {
	var out []string
	m.cfg.Store.View(func(v *store.View) {
		for _, n := range v.Nodes() {
			out = append(out, n.ID)
		}
	})
	return out
}

// leaseCheck computes the state of nodes at one moment.
type leaseCheck struct {
	now   time.Time
	lease time.Duration
	// lastHeartbeat returns the time of the last heartbeat of a node, or zero if there was none,
	// and the time when its lease started.
	lastHeartbeat func(node string, now time.Time) (beat, since time.Time)
	// testimony returns the last report of a node's witness.
	testimony func(node string) testimony
	// leader and addr are the leader's node ID and control address.
	leader, addr string
	// members has the control addresses of all managers by node ID. It is empty if they are not
	// known.
	members map[string]string
	// hosts lists nodes without heartbeats whose host still responds.
	hosts responses
}

// update returns the node with its new state, or nil if nothing changed.
func (c leaseCheck) update(n *store.Node) *store.Node {
	status := c.status(n)
	manager := c.manager(n, status.State)
	responds := status.State == swarm.NodeStateDown && c.runsTasks(n)
	if status == n.Status && sameManager(manager, n.ManagerStatus) && responds == n.Responds {
		return nil
	}
	next := *n
	next.Status, next.ManagerStatus, next.Responds = status, manager, responds
	return &next
}

func (c leaseCheck) responds(n *store.Node) bool { return !c.hosts[n.ID].IsZero() && !n.Stopping }

// overdue reports whether a node is not down, and half of its lease has passed.
func (c leaseCheck) overdue(n *store.Node) bool {
	_, since := c.lastHeartbeat(n.ID, c.now)
	return n.Status.State != swarm.NodeStateDown && c.now.Sub(since) > c.lease/2
}

func (c leaseCheck) status(n *store.Node) swarm.NodeStatus {
	next := n.Status
	beat, since := c.lastHeartbeat(n.ID, c.now)
	grace := time.Duration(0)
	if c.mayRestart(n) {
		grace = DaemonGrace
	}
	switch {
	case n.Stopping && n.Status.State == swarm.NodeStateDown:
		// It stays down until it opens a new session.
	case !beat.IsZero() && c.now.Sub(beat) <= c.lease && n.Stopping:
		next.State, next.Message = swarm.NodeStateDisconnected, StoppingMessage
	case !beat.IsZero() && c.now.Sub(beat) <= c.lease:
		if n.Status.State != swarm.NodeStateReady {
			next.State, next.Message = swarm.NodeStateReady, ""
		}
	case n.Status.State != swarm.NodeStateDown && c.now.Sub(since) > c.lease+grace:
		next.State, next.Message = swarm.NodeStateDown, "heartbeat failure"
		if n.Stopping {
			next.Message = stoppedMessage
		}
	}
	return next
}

// manager returns the manager status of a node in a state, or nil if it is no manager.
func (c leaseCheck) manager(n *store.Node, state swarm.NodeState) *swarm.ManagerStatus {
	addr, member := c.members[n.ID]
	if !member && n.ID != c.leader && (n.ManagerStatus == nil || len(c.members) > 0) {
		return nil
	}
	var out swarm.ManagerStatus
	if n.ManagerStatus != nil {
		out = *n.ManagerStatus
	}
	if addr != "" {
		out.Addr = addr
	}
	out.Leader = n.ID == c.leader
	if out.Leader && c.addr != "" {
		out.Addr = c.addr
	}
	switch {
	case out.Leader || state == swarm.NodeStateReady:
		out.Reachability = swarm.ReachabilityReachable
	case state == swarm.NodeStateDown:
		out.Reachability = swarm.ReachabilityUnreachable
	case out.Reachability == "":
		out.Reachability = swarm.ReachabilityUnknown
	}
	return &out
}

func sameManager(a, b *swarm.ManagerStatus) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

// MarkStopped marks a node as down that has shut down: it ended its session and has no live task.
// If the node cannot be updated, its lease expires later.
func (m *Monitor) MarkStopped(node string) {
	ctx, cancel := context.WithTimeout(context.Background(), m.cfg.Lease)
	defer cancel()
	err := store.Transact(ctx, m.cfg.Store, m.cfg.Proposer, func(tx *store.Tx) error {
		live := func(t *store.Task) bool { return tasklife.Placed(t) && !tasklife.Ended(t) }
		if n := tx.Node(node); n != nil && n.Stopping && n.Status.State != swarm.NodeStateDown && !slices.ContainsFunc(tx.TasksOnNode(node), live) {
			next := *n
			next.Status.State, next.Status.Message = swarm.NodeStateDown, stoppedMessage
			tx.Update(&next)
		}
		return nil
	})
	if err != nil {
		m.cfg.Logger.Debug("cannot mark node as stopped, waiting for its lease", "node", node, "error", err)
	}
}
