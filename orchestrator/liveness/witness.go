package liveness

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// witnessGrace is how much longer than a lease a witness may be silent. It may have to try several managers.
const witnessGrace = 7 * time.Second

// testimony is the last report of a node's witness since the node's last heartbeat. The zero value means that there is none.
type testimony struct {
	at time.Time
	// failed has the IDs of the tasks that do not serve.
	failed []string
}

// handleWitness records the report of a witness, and tells it which tasks to check.
func (m *Monitor) handleWitness(ctx context.Context, report protocol.WitnessReport) (reply protocol.WitnessReply, _ error) {
	if !m.reachesLeader.Load() {
		return reply, rpc.ErrNoLeader
	}
	id := rpc.Peer(ctx).NodeID
	var n *store.Node
	var failed []string
	m.cfg.Store.View(func(v *store.View) {
		n = v.Node(id)
		for t := range v.EachTaskOnNode(id) {
			c := t.Status.ContainerStatus
			if c == nil || t.ServiceID == "" || !tasklife.Serves(t) {
				continue
			}
			task := protocol.WitnessedTask{ID: t.ID, Container: c.ContainerID, PID: c.PID}
			task.Unhealthy = tasklife.Unhealthy(t) || tasklife.Ailing(t)
			reply.Tasks = append(reply.Tasks, task)
			if slices.Contains(report.Failed, t.ID) {
				failed = append(failed, t.ID)
			}
		}
	})
	if n == nil {
		return reply, rpc.UnknownNode(id)
	}
	if !n.Supports(capability.Witness) { // a meshd without one would never end it
		return reply, rpc.Errorf(errdefs.ErrFailedPrecondition, "node %s has no witness", id)
	}
	if m.cfg.Members != nil {
		for _, addr := range m.cfg.Members() {
			reply.Managers = append(reply.Managers, addr)
		}
	}
	m.ledger.recordTestimony(id, testimony{m.cfg.Clock(), failed})
	return reply, nil
}

// askDaemon lets a node's meshd stand in for a silent witness. A meshd that runs holds its witness back, also if it gets no session, as
// when the control port is blocked or a wrong clock has made the certificates invalid.
func (m *Monitor) askDaemon(ctx context.Context, n *store.Node, now time.Time) {
	last := m.ledger.testimonyOf(n.ID)
	if m.cfg.DaemonResponds == nil || !n.Supports(capability.Witness) || now.Sub(last.at) < 2*protocol.WitnessPeriod {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if m.cfg.DaemonResponds(ctx, n) {
		m.ledger.recordTestimony(n.ID, testimony{now, last.failed})
	}
}

// Failed reports whether the witness of a task's node says that the task does not serve. Only the leader has all reports.
func (m *Monitor) Failed(t *store.Task) bool {
	return slices.Contains(m.ledger.testimonyOf(t.NodeID).failed, t.ID)
}

// runsTasks reports whether the machine of a node that is down still runs its tasks. A response to a probe is no proof, since a router or
// a hung machine gives one too. It counts only for nodes that cannot give a better one.
func (c leaseCheck) runsTasks(n *store.Node) bool {
	if !n.Supports(capability.Witness) {
		return c.responds(n)
	}
	last := c.testimony(n.ID).at
	if _, since := c.lastHeartbeat(n.ID, c.now); n.Responds && since.After(last) { // an earlier leader has had the reports
		last = since
	}
	return !n.Stopping && c.now.Sub(last) <= c.lease+witnessGrace
}

// mayRestart reports whether a silent node may only be restarting its meshd.
func (c leaseCheck) mayRestart(n *store.Node) bool {
	return c.responds(n) || n.Supports(capability.Witness) && !n.Stopping && c.now.Sub(c.testimony(n.ID).at) <= c.lease
}
