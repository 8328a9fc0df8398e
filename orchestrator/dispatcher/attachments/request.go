// Package attachments records the standalone containers that users connect to cluster networks. The store represents
// each such attachment as a task without a service.
//
// A node requests an attachment before it creates the container ([Request]), and later reports all its attachments
// ([ApplyReport]). Nodes are not trusted, so requests and reports are checked against limits (bounds.go, quota.go). The
// dispatcher serves the calls and commits the transactions.
package attachments

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Request stores the attachment that a node requests, if its quota allows it. It returns the attachment before and after the request.
// before is nil if the attachment is new. canFilter says that the node can enforce network policy.
func Request(tx *store.Tx, node string, req protocol.AttachRequest, canFilter bool) (before, after *store.Task, err error) {
	if before, after, err = requestedAttachment(tx.View, node, req); err != nil {
		return nil, nil, err
	}
	if err := admitPolicy(tx.View, after, canFilter); err != nil {
		return nil, nil, err
	}
	quota, err := quotaOf(tx.View, node, func(*store.Task) bool { return true })
	switch {
	case err != nil:
		return nil, nil, err
	case !quota.setAliases(AliasSize(before), AliasSize(after)):
		return nil, nil, errTooManyAliases()
	case before != nil:
		tx.Update(after)
		return before, after, nil
	}
	if err := quota.checkCount(); err != nil {
		return nil, nil, err
	}
	quota.create(tx, after)
	return before, after, nil
}

// requestedAttachment returns an attachment before and after a request. before is nil if the
// attachment is new.
func requestedAttachment(v *store.View, node string, req protocol.AttachRequest) (before, after *store.Task, err error) {
	mesh := render.IngressNetwork(v)
	if mesh == nil {
		return nil, nil, rpc.Errorf(errdefs.ErrUnavailable, "the swarm has no ingress network yet, and every container needs it for its default route")
	}
	if before = v.Task(req.TaskID); before == nil {
		after = New(node, cmp.Or(req.TaskID, store.NewID()))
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
		after.Name, after.Spec.NetworkAttachmentSpec = cleanName(req.Name), &swarm.NetworkAttachmentSpec{ContainerID: identity.ValidContainerID(req.ContainerID)}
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

// New returns an attachment without networks.
func New(node, id string) *store.Task {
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

// SplitLocal removes the networks from a request that the node creates itself, and returns them.
func SplitLocal(v *store.View, req *protocol.AttachRequest) ([]protocol.LocalTo, error) {
	var out []protocol.LocalTo
	var others []protocol.AttachTo
	for _, to := range req.Networks {
		n := findNetwork(v, to.Target)
		if n == nil || !n.NodeLocal() {
			others = append(others, to)
			continue
		}
		if err := checkAttachable(n); err != nil {
			return nil, err
		}
		out = append(out, protocol.LocalTo{Target: to.Target, Network: render.LocalNetwork(n)})
	}
	req.Networks = slices.Clip(others)
	return out, nil
}

// Reply returns the reply to a request once all its addresses are allocated. It reports false
// until then.
func Reply(v *store.View, id string, req protocol.AttachRequest) (out protocol.AttachReply, done bool, err error) {
	t := v.Task(id)
	switch {
	case t == nil:
		return out, false, rpc.Errorf(errdefs.ErrUnavailable, "attachment %s was removed", id)
	case t.Status.Err != "":
		return out, false, rpc.Errorf(errdefs.ErrConflict, "%s", t.Status.Err)
	}
	out.TaskID = id
	wanted := []*store.Network{render.IngressNetwork(v)}
	for _, to := range req.Networks {
		wanted = append(wanted, findNetwork(v, to.Target))
	}
	for _, n := range wanted {
		if n == nil || !wantsNetwork(t, n.ID) {
			return out, false, rpc.Errorf(errdefs.ErrConflict, "a network of the container was removed, or the container was disconnected from it")
		}
	}
	for _, n := range wanted {
		i := slices.IndexFunc(t.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.ID == n.ID })
		if i < 0 {
			return out, false, nil
		}
		out.Networks = append(out.Networks, protocol.AttachedTo{
			ID: n.ID, Name: n.Spec.Name, Addrs: t.NetworksAttachments[i].Addresses, Aliases: render.Aliases(t, n.ID),
		})
	}
	return out, true, nil
}

// Revert removes from an attachment what a request has added. It does not restore the state before the request: the container may have
// left other networks since, and their addresses may belong to others now.
func Revert(tx *store.Tx, before, after *store.Task) {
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
}
