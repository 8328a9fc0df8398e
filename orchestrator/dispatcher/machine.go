package dispatcher

import (
	"context"
	"net/netip"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A node that asks for a session from another address has either moved, or is a clone: a machine made from a copy of the node's disk.
// An agent has one session at a time. So if the node responds on another session, there are two machines. A clone whose original is
// silent holds itself back, since only the machine knows its hardware (package node).

const (
	// holderTimeout is how long the other session may take to respond.
	holderTimeout = 2 * time.Second
	// movedTimeout replaces it if a running daemon has seen its address change. The node gets no traffic meanwhile.
	movedTimeout = 400 * time.Millisecond
)

// checkMachine returns rpc.ErrClone if another machine is this node, and another error if that cannot be ruled out yet.
func (d *Dispatcher) checkMachine(ctx context.Context, node string, req protocol.SessionRequest, from netip.Addr) error {
	var n *store.Node
	d.cfg.Store.View(func(v *store.View) { n = v.Node(node) })
	if d.cfg.Responds == nil || n == nil {
		return nil
	}
	if node == d.cfg.NodeID {
		if req.Moved {
			return d.cfg.Barrier(ctx) // a leader does not talk to the clone of a manager
		}
		return nil
	}
	if !req.Moved && n.OwnAddr() == req.DataAddr && (!from.IsValid() || from == n.Source || from == n.DataAddr) {
		return nil
	}
	d.liveness.Heartbeat(node)
	timeout := holderTimeout
	if req.Moved && !req.Resumed {
		timeout = movedTimeout
	}
	asking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if d.cfg.Responds(asking, node) {
		return d.rejectClone(ctx, n, from)
	}
	return ctx.Err()
}

func (d *Dispatcher) rejectClone(ctx context.Context, n *store.Node, from netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	d.warn(n.ID, "session of a cloned machine rejected", "from", from, "reported", d.cfg.ReportClone(ctx, n.ID, from) == nil)
	return rpc.Errorf(rpc.ErrClone, "this machine is a copy of node %s, which runs at %s", n.Hostname(), n.Status.Addr)
}
