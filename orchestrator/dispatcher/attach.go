package dispatcher

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// attachTimeout limits the wait for the allocator.
const attachTimeout = 10 * time.Second

// handleAttach allocates addresses for a container of a node. If that fails, it removes what it
// stored for the request.
func (d *Dispatcher) handleAttach(w http.ResponseWriter, r *http.Request) {
	var req protocol.AttachRequest
	err := rpc.Read(r, &req)
	if err == nil {
		var out protocol.AttachReply
		if out, err = d.attach(r.Context(), rpc.Peer(r.Context()).NodeID, req); err == nil {
			rpc.Reply(w, out)
			return
		}
	}
	rpc.Fail(w, err)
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
	if err := checkRequest(req); err != nil {
		return protocol.AttachReply{}, err
	}
	var known bool
	d.cfg.Store.View(func(v *store.View) { known = v.Node(node) != nil })
	if !known { // it must not learn of networks
		return protocol.AttachReply{}, errUnknownNode(node)
	}
	var local []protocol.LocalTo
	var err error
	d.cfg.Store.View(func(v *store.View) { local, err = splitLocal(v, &req) })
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
		reply, done, err := d.attachReply(after.ID, req)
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

// storeRequest stores the attachment that a node requests, if its quota allows it. It returns the
// attachment before and after the request. before is nil if the attachment is new.
func (d *Dispatcher) storeRequest(ctx context.Context, node string, req protocol.AttachRequest) (before, after *store.Task, err error) {
	unlock, err := d.attachLocks.lock(ctx, node)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	err = store.Transact(ctx, d.cfg.Store, d.limitedProposer(node), func(tx *store.Tx) (err error) {
		if before, after, err = requestedAttachment(tx.View, node, req); err != nil {
			return err
		}
		if err := d.admitPolicy(tx.View, after); err != nil {
			return err
		}
		quota, err := quotaOf(tx.View, node, func(*store.Task) bool { return true })
		switch {
		case err != nil:
			return err
		case !quota.setAliases(aliasSize(before), aliasSize(after)):
			return errTooManyAliases()
		case before != nil:
			tx.Update(after)
			return nil
		}
		if err := quota.checkCount(); err != nil {
			return err
		}
		quota.create(tx, after)
		return nil
	})
	return before, after, err
}

// requestedAttachment returns an attachment before and after a request. before is nil if the
// attachment is new.
func requestedAttachment(v *store.View, node string, req protocol.AttachRequest) (before, after *store.Task, err error) {
	mesh := ingressNetwork(v)
	if mesh == nil {
		return nil, nil, rpc.Errorf(errdefs.ErrUnavailable, "the swarm has no ingress network yet, and every container needs it for its default route")
	}
	if before = v.Task(req.TaskID); before == nil {
		after = newAttachment(node, cmp.Or(req.TaskID, store.NewID()))
		after.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: mesh.ID}}
		after.Name, after.Labels = cleanName(req.Name), label.OfPolicy(req.Labels)
	} else {
		if !before.Attached() || before.NodeID != node {
			return nil, nil, rpc.Errorf(errdefs.ErrPermissionDenied, "task %s is not an attachment of node %s", req.TaskID, node)
		}
		next := *before
		after = &next
		after.Spec.Networks = slices.Clone(before.Spec.Networks)
	}
	if req.ContainerID != "" {
		after.Name, after.Spec.NetworkAttachmentSpec = cleanName(req.Name), &swarm.NetworkAttachmentSpec{ContainerID: validContainerID(req.ContainerID)}
	}
	after.Beside = after.Beside || req.Beside
	wanted := slices.Clone(after.Wanted)
	for _, to := range req.Networks {
		n, err := findAttachable(v, to)
		if err != nil {
			return nil, nil, err
		}
		wanted = append(slices.Clone(to.Addrs), wanted...)
		if !wantsNetwork(after, n.ID) {
			after.Spec.Networks = append(after.Spec.Networks, swarm.NetworkAttachmentConfig{Target: n.ID, Aliases: limitAliases(to.Aliases)})
		}
	}
	if len(after.Spec.Networks) > protocol.MaxAttachedNetworks {
		return nil, nil, errTooManyNetworks()
	}
	after.Wanted = wantedAddrs(v, after.Spec.Networks, wanted)
	return before, after, nil
}

func newAttachment(node, id string) *store.Task {
	t := &store.Task{}
	t.ID, t.NodeID, t.DesiredState = id, node, swarm.TaskStateRunning
	t.Status = swarm.TaskStatus{State: swarm.TaskStateNew, Message: "created", Timestamp: time.Now().UTC()}
	t.Spec.Runtime, t.Spec.NetworkAttachmentSpec = swarm.RuntimeNetworkAttachment, &swarm.NetworkAttachmentSpec{}
	return t
}

// findAttachable returns the network that a container is to be attached to, or an error if that is
// not possible.
func findAttachable(v *store.View, to protocol.AttachTo) (*store.Network, error) {
	n := findNetwork(v, to.Target)
	if n == nil {
		return nil, rpc.Errorf(errdefs.ErrNotFound, "network %s not found", to.Target)
	}
	if err := checkAttachable(n); err != nil {
		return nil, err
	}
	for _, a := range to.Addrs {
		if !containsAddr(n, a) {
			return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "invalid address %s: It does not belong to any of this network's subnets", a)
		}
	}
	return n, nil
}

// checkAttachable returns an error, in Docker's words, if only tasks may be on a network. It
// applies to requests of nodes and to containers that they report without a request.
func checkAttachable(n *store.Network) error {
	switch {
	case n.Error != "":
		return rpc.Errorf(errdefs.ErrUnavailable, "network %s: %s", n.Spec.Name, n.Error)
	case !n.Spec.Attachable:
		return rpc.Errorf(errdefs.ErrPermissionDenied,
			"Could not attach to network %s: rpc error: code = PermissionDenied desc = network %s not manually attachable", n.Spec.Name, n.Spec.Name)
	}
	return nil
}

// findNetwork finds a network by its ID, its name or a unique prefix of its ID.
func findNetwork(v *store.View, ref string) *store.Network {
	if n := v.Network(ref); n != nil {
		return n
	}
	if n := v.NetworkByName(ref); n != nil || ref == "" {
		return n
	}
	all := v.Networks() // sorted by ID, so those that begin with ref are neighbors
	i, _ := slices.BinarySearchFunc(all, ref, func(n *store.Network, ref string) int { return strings.Compare(n.ID, ref) })
	matches := func(i int) bool { return i < len(all) && strings.HasPrefix(all[i].ID, ref) }
	if !matches(i) || matches(i+1) {
		return nil
	}
	return all[i]
}

// attachReply returns the reply to a request once all its addresses are allocated. It reports false
// until then.
func (d *Dispatcher) attachReply(id string, req protocol.AttachRequest) (out protocol.AttachReply, done bool, err error) {
	d.cfg.Store.View(func(v *store.View) {
		t := v.Task(id)
		switch {
		case t == nil:
			err = rpc.Errorf(errdefs.ErrUnavailable, "attachment %s was removed", id)
			return
		case t.Status.Err != "":
			err = rpc.Errorf(errdefs.ErrConflict, "%s", t.Status.Err)
			return
		}
		out.TaskID = id
		wanted := []*store.Network{ingressNetwork(v)}
		for _, to := range req.Networks {
			wanted = append(wanted, findNetwork(v, to.Target))
		}
		for _, n := range wanted {
			if n == nil || !wantsNetwork(t, n.ID) {
				err = rpc.Errorf(errdefs.ErrConflict, "a network of the container was removed, or the container was disconnected from it")
				return
			}
		}
		for _, n := range wanted {
			i := slices.IndexFunc(t.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.ID == n.ID })
			if i < 0 {
				return
			}
			out.Networks = append(out.Networks, protocol.AttachedTo{
				ID: n.ID, Name: n.Spec.Name, Addrs: t.NetworksAttachments[i].Addresses, Aliases: aliases(t, n.ID),
			})
		}
		done = true
	})
	return out, done, err
}

// revertRequest removes from an attachment what a request has added, and returns cause. It does not
// restore the state before the request: the container may have left other networks since, and their
// addresses may belong to others now.
func (d *Dispatcher) revertRequest(ctx context.Context, before, after *store.Task, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attachTimeout)
	defer cancel()
	err := store.Transact(ctx, d.cfg.Store, d.cfg.Proposer, func(tx *store.Tx) error {
		t := tx.Task(after.ID)
		switch {
		case t == nil:
		case before == nil:
			tx.Remove(t)
		default:
			next, added := *t, func(network string) bool { return wantsNetwork(after, network) && !wantsNetwork(before, network) }
			next.Spec.Networks = slices.DeleteFunc(slices.Clone(t.Spec.Networks), func(c swarm.NetworkAttachmentConfig) bool { return added(c.Target) })
			next.NetworksAttachments = slices.DeleteFunc(slices.Clone(t.NetworksAttachments), func(a swarm.NetworkAttachment) bool { return added(a.Network.ID) })
			next.Wanted = wantedAddrs(tx.View, next.Spec.Networks, slices.Concat(before.Wanted, t.Wanted))
			next.Status.Err = before.Status.Err
			tx.Update(&next)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w (reverting the request failed, too: %w)", cause, err)
	}
	return cause
}
