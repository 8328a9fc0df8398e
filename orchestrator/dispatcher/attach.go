package dispatcher

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/dispatcher/attachments"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// attachTimeout limits the wait for the allocator.
const attachTimeout = 10 * time.Second

// handleAttach allocates addresses for a container of a node. If that fails, it removes what it
// stored for the request.
func (d *Dispatcher) handleAttach(ctx context.Context, req protocol.AttachRequest) (protocol.AttachReply, error) {
	return d.attach(ctx, rpc.Peer(ctx).NodeID, req)
}

func (d *Dispatcher) attach(ctx context.Context, node string, req protocol.AttachRequest) (protocol.AttachReply, error) {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	if err := d.attachLimit.Wait(ctx, node, 1); err != nil {
		return protocol.AttachReply{}, err
	}
	if d.cfg.Barrier != nil {
		if err := d.cfg.Barrier(ctx); err != nil { // the network may have been created on another manager
			return protocol.AttachReply{}, err
		}
	}
	if err := attachments.CheckRequest(req); err != nil {
		return protocol.AttachReply{}, err
	}
	var known bool
	d.cfg.Store.View(func(v *store.View) { known = v.Node(node) != nil })
	if !known { // it must not learn of networks
		return protocol.AttachReply{}, rpc.UnknownNode(node)
	}
	var local []protocol.LocalTo
	var err error
	d.cfg.Store.View(func(v *store.View) { local, err = attachments.SplitLocal(v, &req) })
	if err != nil || len(local) > 0 && len(req.Networks) == 0 {
		return protocol.AttachReply{Local: local}, err
	}
	before, after, err := d.storeRequest(ctx, node, req)
	if err != nil {
		return protocol.AttachReply{}, err
	}
	changed, forget := d.allocationWaiters.add(after.ID)
	defer forget()
	for {
		var reply protocol.AttachReply
		var done bool
		d.cfg.Store.View(func(v *store.View) { reply, done, err = attachments.Reply(v, after.ID, req) })
		if err == nil && done {
			reply.Local = local
			return reply, nil
		}
		if err != nil {
			return reply, d.revertRequest(ctx, before, after, err)
		}
		select {
		case <-ctx.Done():
			return reply, d.revertRequest(ctx, before, after, rpc.Errorf(errdefs.ErrUnavailable, "no address was allocated for the container in time"))
		case <-changed:
		}
	}
}

// storeRequest commits attachments.Request, within the limits of the node.
func (d *Dispatcher) storeRequest(ctx context.Context, node string, req protocol.AttachRequest) (before, after *store.Task, err error) {
	unlock, err := d.attachLocks.lock(ctx, node)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	err = store.Transact(ctx, d.cfg.Store, limitedProposer{d, node}, func(tx *store.Tx) (err error) {
		before, after, err = attachments.Request(tx, node, req, d.canFilter(tx.View, node))
		return err
	})
	return before, after, err
}

// revertRequest commits attachments.Revert, and returns cause.
func (d *Dispatcher) revertRequest(ctx context.Context, before, after *store.Task, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attachTimeout)
	defer cancel()
	err := store.Transact(ctx, d.cfg.Store, d.cfg.Proposer, func(tx *store.Tx) error {
		attachments.Revert(tx, before, after)
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w (reverting the request failed, too: %w)", cause, err)
	}
	return cause
}

// handleAttached makes the stored attachments of a node match the containers that it reports.
func (d *Dispatcher) handleAttached(ctx context.Context, req protocol.AttachedReport) (protocol.AttachedReply, error) {
	return d.reconcileAttached(ctx, rpc.Peer(ctx).NodeID, req)
}

func (d *Dispatcher) reconcileAttached(ctx context.Context, node string, report protocol.AttachedReport) (reply protocol.AttachedReply, err error) {
	d.liveness.Heartbeat(node)
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := d.containerLimit.Wait(ctx, node, max(len(report.Containers), 1)); err != nil {
		return reply, err
	}
	d.cfg.Store.View(func(v *store.View) { err = attachments.CheckReport(v, node, report.Containers) })
	if err != nil {
		d.warn(node, "report of attached containers rejected", "error", err)
		return reply, err
	}
	report = attachments.LimitReport(report)
	unlock, err := d.attachLocks.lock(ctx, node)
	if err != nil {
		return reply, err
	}
	defer unlock()
	err = store.Transact(ctx, d.cfg.Store, limitedProposer{d, node}, func(tx *store.Tx) (err error) {
		reply, err = attachments.ApplyReport(tx, node, report, d.canFilter(tx.View, node), d.warn)
		return err
	})
	return reply, err
}

// canFilter reports whether a node can enforce policy. Right after an upgrade, only its session has the new description.
func (d *Dispatcher) canFilter(v *store.View, node string) bool {
	if s := d.sessionOf(node); s != nil {
		return !s.cannotFilter.Load()
	}
	n := v.Node(node)
	return n.Supports(capability.NetworkPolicy)
}
