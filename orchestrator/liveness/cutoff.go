package liveness

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A manager that cannot reach the leader cannot relay heartbeats, so the leader marks its nodes as
// down. Other managers may be no better off, and moving nodes is expensive, because each session
// starts with the full state. Overloaded managers lose their leader. If they all ended their
// sessions then, the reconnecting nodes would overload them more.
//
// So a manager asks the others first. While none of them reaches a leader, sessions stay open and
// continue when there is a leader again. Otherwise the manager ends its sessions, spread over one
// lease.

// pathReaches asks a manager whether it reaches the leader.
const pathReaches = "/v1/relay/reaches"

// reachesReply says whether a manager is the leader or reaches it.
type reachesReply struct{ Reaches bool }

// maxLossLeases limits leaderLoss.timeout, in leases.
const maxLossLeases = 16

// leaderLoss is the state of a manager that cannot reach the leader.
type leaderLoss struct {
	since time.Time // zero if the leader is reachable
	// timeout is how long to wait before sessions are ended. It doubles with each attempt.
	timeout time.Duration
	// batch is the number of sessions to end per tick, or zero if none are being ended.
	batch int
}

// handleLeaderLoss is called on each tick on which the leader is unreachable. cause is the error.
func (m *Monitor) handleLeaderLoss(ctx context.Context, loss *leaderLoss, now time.Time, cause error) {
	if loss.since.IsZero() {
		*loss = leaderLoss{since: now, timeout: m.lease()}
		return
	}
	over := now.Sub(loss.since) - loss.timeout
	if over <= 0 {
		return
	}
	if loss.batch == 0 {
		if !m.othersReachLeader(ctx) {
			loss.since = now
			return
		}
		m.cfg.Logger.Warn("leader unreachable, moving nodes to other managers", "error", cause)
		loss.batch = 1 + int(time.Duration(len(m.sessions.Nodes()))*m.cfg.Relay/m.lease())
	}
	if over < m.lease() {
		m.sessions.Disconnect(loss.batch)
		return
	}
	m.sessions.Disconnect(len(m.sessions.Nodes()))
	*loss = leaderLoss{since: now, timeout: min(2*loss.timeout, maxLossLeases*m.lease())}
}

// othersReachLeader asks the other managers whether they reach the leader. If none of them answers,
// it returns true: then this manager is cut off, and nodes may still reach the others.
func (m *Monitor) othersReachLeader(ctx context.Context) bool {
	if m.cfg.Members == nil {
		return true
	}
	others := maps.Clone(m.cfg.Members())
	delete(others, m.cfg.NodeID)
	ask := func(ctx context.Context, addr string) (reply reachesReply, err error) {
		err = m.cfg.Caller.Call(ctx, addr, pathReaches, struct{}{}, &reply)
		return reply, err
	}
	var answered, reaching bool
	rpc.AskAll(ctx, slices.Collect(maps.Values(others)), rpc.Fanout{Total: m.cfg.Lease / 2}, ask, func(_ int, reply reachesReply, err error) {
		answered = answered || err == nil
		reaching = reaching || reply.Reaches
	})
	return reaching || !answered && len(others) > 0
}

// handleReaches answers whether this manager reaches the leader.
func (m *Monitor) handleReaches(w http.ResponseWriter, _ *http.Request) {
	rpc.Reply(w, reachesReply{m.reachesLeader.Load()})
}
