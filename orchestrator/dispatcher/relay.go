package dispatcher

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/orchestrator/store"
)

// Paths between managers.
const (
	pathRelay        = "/v1/relay"
	pathRelayDrained = "/v1/relay/drained"
)

// relay sends heartbeats and acknowledgements to the leader.
func (d *Dispatcher) relay(ctx context.Context, state *heartbeatState, leader string) {
	now := d.cfg.Clock()
	state.leading, state.lastTick = false, now
	err := d.sendRelay(ctx, state, leader)
	if d.reachesLeader.Store(err == nil); err != nil {
		d.handleLeaderLoss(ctx, &state.leaderLoss, now, err)
		return
	}
	state.leaderLoss = leaderLoss{}
}

// sendRelay sends what the ledger recorded since the last call.
func (d *Dispatcher) sendRelay(ctx context.Context, state *heartbeatState, leader string) error {
	if leader == "" {
		return errCutOff
	}
	r := d.ledger.takeNew()
	if r.empty() && state.leaderLoss.since.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.lease()/2)
	defer cancel()
	var reply relayReply
	for _, part := range r.split(maxRelayed) {
		if err := d.cfg.Caller.Call(ctx, leader, pathRelay, part, &reply); err != nil {
			d.ledger.putBack(r)
			return err
		}
	}
	if reply.Ledger == "" || reply.Ledger != state.leaderLedger {
		state.leaderLedger = reply.Ledger
		var here []string // nodes that moved to another manager acknowledge there
		d.forEachSession(func(s *session) { here = append(here, s.node) })
		d.ledger.resendAcks(here)
	}
	return nil
}

// relayReply has the ID of the leader's ledger. A new leader has to be sent all acknowledgements.
// Earlier versions reply without an ID, and are sent all of them each time.
type relayReply struct{ Ledger string }

// handleRelay records the heartbeats and acknowledgements of another manager's nodes.
func (d *Dispatcher) handleRelay(w http.ResponseWriter, r *http.Request) {
	var req relayRequest
	if err := rpc.Read(r, &req); err != nil {
		rpc.Fail(w, err)
		return
	}
	if _, _, me := d.cfg.Leader(); !me {
		rpc.Fail(w, rpc.Errorf(errdefs.ErrUnavailable, "this manager is not the leader"))
		return
	}
	d.cfg.Store.View(func(v *store.View) { // one view, because there may be thousands of nodes
		gone := func(node string) bool { return v.Node(node) == nil }
		req.Beats = slices.DeleteFunc(req.Beats, gone)
		maps.DeleteFunc(req.Acks, func(node string, _ map[string]uint64) bool { return gone(node) })
	})
	for _, node := range req.Beats {
		d.recordKnownHeartbeat(node)
	}
	for node, acks := range req.Acks {
		d.ledger.recordAck(node, acks)
	}
	rpc.Reply(w, relayReply{d.ledger.id})
}

// handleAck records which network revisions the caller's kernel holds.
func (d *Dispatcher) handleAck(w http.ResponseWriter, r *http.Request) {
	var req protocol.Ack
	if err := rpc.Read(r, &req); err != nil {
		rpc.Fail(w, err)
		return
	}
	if err := d.recordAck(rpc.Peer(r.Context()).NodeID, req); err != nil {
		rpc.Fail(w, err)
		return
	}
	rpc.Reply(w, struct{}{})
}

// handleAcks reads the acknowledgements of a node while its session is open.
func (d *Dispatcher) handleAcks(w http.ResponseWriter, r *http.Request) {
	node := rpc.Peer(r.Context()).NodeID
	acks, err := rpc.NewReceiver(w, r)
	if err == nil {
		defer acks.Close()
	}
	for err == nil && d.hasSession(node) {
		var a protocol.Ack
		if err = acks.Next(&a); err == nil {
			err = d.recordAck(node, a)
		}
	}
	d.cfg.Logger.Debug("acknowledgement stream ended", "node", node, "reason", err)
}

// recordAck records an acknowledgement. It rejects one that names more networks than a node can be
// on.
func (d *Dispatcher) recordAck(node string, a protocol.Ack) error {
	d.recordHeartbeat(node)
	if a.Same {
		return nil
	}
	if err := checkAck(a); err != nil {
		d.warn(node, "acknowledgement rejected", "error", err)
		return err
	}
	if !d.knows(node) || !d.ledger.recordAck(node, a.Networks) {
		return nil
	}
	if _, _, me := d.cfg.Leader(); !me {
		d.wakeHeartbeats() // a drain on the leader may wait for it
	}
	return nil
}

func checkAck(a protocol.Ack) error {
	if len(a.Networks) > protocol.MaxAckNetworks {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "an acknowledgement may name no more than %d networks", protocol.MaxAckNetworks)
	}
	for id := range a.Networks {
		if !store.IsID(id) { // other characters may take several bytes each in the relay to the leader
			return rpc.Errorf(errdefs.ErrInvalidArgument, "an acknowledgement names a network with the invalid ID %.100q", id)
		}
	}
	return nil
}

// knows reports whether a node is in the store. The heartbeats and acknowledgements of others would stay in the ledger
// for good. A node that leaves before its first session is removed, but keeps its certificate.
func (d *Dispatcher) knows(node string) (known bool) {
	d.cfg.Store.View(func(v *store.View) { known = v.Node(node) != nil })
	return known
}

// recordHeartbeat records a heartbeat of a node, unless the node is not in the store.
func (d *Dispatcher) recordHeartbeat(node string) {
	if d.knows(node) {
		d.recordKnownHeartbeat(node)
	}
}

// recordKnownHeartbeat records a heartbeat, and updates the node's state at once if it was down.
func (d *Dispatcher) recordKnownHeartbeat(node string) {
	if d.ledger.recordHeartbeat(node, d.cfg.Clock(), d.lease()) {
		d.wakeHeartbeats()
	}
}

// handleDrained answers when no node opens new connections to the task any more.
func (d *Dispatcher) handleDrained(w http.ResponseWriter, r *http.Request) {
	var req protocol.DrainedRequest
	if err := rpc.Read(r, &req); err != nil {
		rpc.Fail(w, err)
		return
	}
	peer := rpc.Peer(r.Context())
	d.recordHeartbeat(peer.NodeID)
	if !store.IsID(req.TaskID) { // checked here, because the ID of an unknown task is sent to the leader
		rpc.Fail(w, rpc.Errorf(errdefs.ErrInvalidArgument, "invalid ID of a task: %.100q", req.TaskID))
		return
	}
	one := protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: req.TaskID}}}
	if err := d.checkReport(peer.NodeID, one); err != nil {
		rpc.Fail(w, err)
		return
	}
	unlock, err := d.drainLocks.lock(r.Context(), req.TaskID) // a drain takes up to DrainTimeout
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	defer unlock()
	reply, err := d.askDrained(r.Context(), req)
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	rpc.Reply(w, reply)
}

// askDrained waits for the drain on the leader, which has the acknowledgements of all nodes.
func (d *Dispatcher) askDrained(ctx context.Context, req protocol.DrainedRequest) (protocol.DrainedReply, error) {
	_, addr, me := d.cfg.Leader()
	if me {
		return d.waitDrained(ctx, req.TaskID)
	}
	var reply protocol.DrainedReply
	if addr == "" {
		return reply, rpc.Errorf(errdefs.ErrUnavailable, "the swarm has no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, d.cfg.DrainTimeout+time.Second)
	defer cancel()
	if err := d.cfg.Caller.Call(ctx, addr, pathRelayDrained, req, &reply); err != nil {
		return reply, fmt.Errorf("ask the leader: %w", err)
	}
	return reply, nil
}

// handleRelayDrained handles a drain request that another manager forwards to the leader.
func (d *Dispatcher) handleRelayDrained(w http.ResponseWriter, r *http.Request) {
	var req protocol.DrainedRequest
	if err := rpc.Read(r, &req); err != nil {
		rpc.Fail(w, err)
		return
	}
	if _, _, me := d.cfg.Leader(); !me {
		rpc.Fail(w, rpc.Errorf(errdefs.ErrUnavailable, "this manager is not the leader"))
		return
	}
	reply, err := d.waitDrained(r.Context(), req.TaskID)
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	rpc.Reply(w, reply)
}
