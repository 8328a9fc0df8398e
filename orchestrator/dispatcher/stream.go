package dispatcher

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// handleSession streams messages to a node until either side ends it.
func (d *Dispatcher) handleSession(w http.ResponseWriter, r *http.Request) {
	var req protocol.SessionRequest
	node := rpc.Peer(r.Context()).NodeID
	if err := rpc.Read(r, &req); err != nil {
		d.warn(node, "session rejected", "error", err)
		rpc.Fail(w, err)
		return
	}
	req.DataAddr = identity.DataAddr(req.DataAddr)
	// A node that is not in the store may still have a certificate, and each of its requests watches the store.
	err := d.sessionLimit.Wait(r.Context(), node, 1)
	if err == nil {
		err = d.admit(r.Context(), node)
	}
	if err == nil {
		err = d.checkVersion(r.Context(), node, req)
	}
	if err == nil {
		err = d.checkMachine(r.Context(), node, req, remoteAddr(r))
	}
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	s, err := d.openSession(node, cancel)
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	defer d.closeSession(s)
	d.liveness.Heartbeat(node)
	sender := rpc.NewSender(w)
	s.nodesDigest = req.NodesDigest
	s.cannotFilter.Store(!store.Supports(&req.Description, capability.NetworkPolicy))
	// Without this, a node that reads slowly and keeps opening sessions would fill the manager's
	// memory with their first messages.
	context.AfterFunc(ctx, sender.End)

	from := remoteAddr(r)
	if node == d.cfg.NodeID && from.IsLoopback() { // a manager behind NAT cannot connect to itself from its address
		from = req.DataAddr
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.keepDescribed(ctx, report{node: node, description: &req, from: from, own: node == d.cfg.NodeID})
	}()
	err = d.stream(ctx, s, func(m *protocol.Message) error { return s.send(sender, *m) })
	cancel(err)
	<-done
	if errdefs.IsResourceExhausted(err) {
		d.warn(node, "state too large for the node", "error", err)
	}
	if req.Stopping && errors.Is(err, context.Canceled) {
		d.liveness.MarkStopped(node)
	}
	d.cfg.Logger.Debug("session ended", "node", node, "reason", err)
}

// admit waits until the dispatcher runs, and rejects nodes that are not in the store.
func (d *Dispatcher) admit(ctx context.Context, node string) error {
	select {
	case <-d.ready:
	case <-ctx.Done():
		return ctx.Err()
	}
	if d.cfg.Store.AwaitNode(ctx, node) {
		d.awaitReplay(ctx)
		return nil
	}
	err := rpc.UnknownNode(node)
	d.cfg.Store.View(func(v *store.View) {
		if v.Blocked(node) {
			err = rpc.Removed(node)
		}
	})
	return err
}

// awaitReplay waits until the store has been up to date once. A manager that has just started passes through past states, and a node
// that applied one would cut the connections to all later services. Without a quorum, only the node can tell that a state is past.
func (d *Dispatcher) awaitReplay(ctx context.Context) {
	const patience = 3 * time.Second // a node waits five for its first message
	if d.cfg.Barrier == nil || d.replayed.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if d.cfg.Barrier(ctx) == nil {
		d.replayed.Store(true)
	}
}

// stream sends the full state and then changes. It merges changes that follow each other quickly into one message.
func (d *Dispatcher) stream(ctx context.Context, s *session, send func(*protocol.Message) error) error {
	if err := d.sendFirst(ctx, s, send); err != nil {
		return err
	}
	idle := time.NewTimer(d.untilHeartbeat())
	defer idle.Stop()
	sent := time.Now()
	changes := func() error {
		return d.sendChanges(s, func(m *protocol.Message) error {
			err := send(m)
			sent = time.Now()
			idle.Reset(d.untilHeartbeat())
			return err
		})
	}
	heartbeat := func() error {
		s.period = d.liveness.Period()
		err := send(&protocol.Message{Heartbeat: s.period, Stamp: d.stamp.Load()})
		idle.Reset(d.untilHeartbeat())
		return err
	}
	for {
		var err error
		select {
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-s.wake:
			if err = d.awaitTurn(ctx, s, sent); err == nil {
				err = d.inSendSlot(ctx, changes)
			}
		case <-idle.C:
			err = d.inSendSlot(ctx, heartbeat)
		}
		if err != nil {
			return err
		}
	}
}

// sendChanges sends what has changed for a node, if anything has. The message has the heartbeat period if that is new to the node.
func (d *Dispatcher) sendChanges(s *session, send func(*protocol.Message) error) error {
	var m *protocol.Message
	d.cfg.Store.View(func(v *store.View) { m = s.next(v, d.cache) })
	if m == nil {
		return nil
	}
	if period := d.liveness.Period(); period != s.period {
		m.Heartbeat, s.period = period, period
	}
	return send(m)
}

// untilHeartbeat returns the time until the next heartbeat is due. The heartbeats of all sessions
// are due at the same time, because one wake-up for a thousand sessions costs less than a thousand.
func (d *Dispatcher) untilHeartbeat() time.Duration { return tick.Next(d.liveness.Period()) }

// commonParts are the parts of a message that other sessions get, too.
type commonParts struct {
	roster   *changelog.Delta[protocol.Message]
	networks []*changelog.Delta[protocol.NetworkChange] // one for each of Message.Networks
}

// encode returns a message in JSON.
func (p commonParts) encode(m protocol.Message) (out rpc.Parts, err error) {
	out.Add("{")
	if len(m.Networks) > 0 {
		out.Add(`"Networks":[`)
		for i, n := range m.Networks {
			out.AddElements([]byte("{"))
			err = errors.Join(err, changelog.AddFields(&out, n, p.networks[i]))
			out.Add("}")
		}
		out.Add("]")
		m.Networks = nil
	}
	err = errors.Join(err, changelog.AddFields(&out, m, p.roster))
	out.Add("}\n")
	return out, err
}

// AnnounceStamp sets Message.Stamp for the next heartbeats.
func (d *Dispatcher) AnnounceStamp(at time.Time) { d.stamp.Store(at.UnixNano()) }
