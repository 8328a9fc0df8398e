package liveness

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// pathRelay takes a relayRequest on the leader.
const pathRelay = "/v1/relay"

// relay sends heartbeats and acknowledgements to the leader.
func (m *Monitor) relay(ctx context.Context, state *heartbeatState, leader string) {
	now := m.cfg.Clock()
	state.leading, state.lastTick = false, now
	err := m.sendRelay(ctx, state, leader)
	if m.reachesLeader.Store(err == nil); err != nil {
		m.handleLeaderLoss(ctx, &state.leaderLoss, now, err)
		return
	}
	state.leaderLoss = leaderLoss{}
}

// sendRelay sends what the ledger recorded since the last call.
func (m *Monitor) sendRelay(ctx context.Context, state *heartbeatState, leader string) error {
	if leader == "" {
		return errors.New("the swarm has no leader")
	}
	r := m.ledger.takeNew()
	if r.empty() && state.leaderLoss.since.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.lease()/2)
	defer cancel()
	var reply relayReply
	for _, part := range r.split(maxRelayed) {
		if err := m.cfg.Caller.Call(ctx, leader, pathRelay, part, &reply); err != nil {
			m.ledger.putBack(r)
			return err
		}
	}
	if reply.Ledger != state.leaderLedger {
		state.leaderLedger = reply.Ledger
		m.ledger.resendAcks(m.sessions.Nodes()) // nodes that moved to another manager acknowledge there
	}
	return nil
}

// relayReply has the ID of the leader's ledger. A new leader has to be sent all acknowledgements.
type relayReply struct{ Ledger string }

// handleRelay records the heartbeats and acknowledgements of another manager's nodes.
func (m *Monitor) handleRelay(_ context.Context, req relayRequest) (reply relayReply, _ error) {
	if _, _, me := m.cfg.Leader(); !me {
		return reply, rpc.Errorf(errdefs.ErrUnavailable, "this manager is not the leader")
	}
	m.cfg.Store.View(func(v *store.View) { // one view, because there may be thousands of nodes
		gone := func(node string) bool { return v.Node(node) == nil }
		req.Beats = slices.DeleteFunc(req.Beats, gone)
		maps.DeleteFunc(req.Acks, func(node string, _ map[string]uint64) bool { return gone(node) })
		maps.DeleteFunc(req.Witnessed, func(node string, _ []string) bool { return gone(node) })
	})
	for _, node := range req.Beats {
		m.recordKnownHeartbeat(node)
	}
	for node, acks := range req.Acks {
		m.ledger.recordRelayed(node, acks)
	}
	for node, failed := range req.Witnessed {
		m.ledger.recordTestimony(node, testimony{m.cfg.Clock(), failed})
	}
	return relayReply{m.ledger.id}, nil
}

// relayRequest is what a follower sends to the leader.
type relayRequest struct {
	Beats []string                     `json:",omitempty"`
	Acks  map[string]map[string]uint64 `json:",omitempty"`
	// Witnessed has the failed tasks of each node whose witness has reported.
	Witnessed map[string][]string `json:",omitempty"`
}

func (r relayRequest) empty() bool { return len(r.Beats)+len(r.Acks)+len(r.Witnessed) == 0 }

// maxRelayed limits the acknowledged networks in a relayRequest, which must fit into one HTTP
// request.
const maxRelayed = 2 * protocol.MaxAckNetworks

// split divides a request into parts with at most limit acknowledged networks each. A node that has
// more gets a part of its own.
func (r relayRequest) split(limit int) []relayRequest {
	parts, count := []relayRequest{{Beats: r.Beats, Witnessed: r.Witnessed}}, 0
	for node, acks := range r.Acks {
		last := &parts[len(parts)-1]
		if count += len(acks); count > limit && len(last.Acks) > 0 {
			parts, count = append(parts, relayRequest{}), len(acks)
			last = &parts[len(parts)-1]
		}
		if last.Acks == nil {
			last.Acks = map[string]map[string]uint64{}
		}
		last.Acks[node] = acks
	}
	return parts
}
