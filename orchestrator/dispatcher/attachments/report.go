package attachments

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// ApplyReport updates the stored attachments of a node from its report, which LimitReport has
// checked.
func ApplyReport(tx *store.Tx, node string, report protocol.AttachedReport, canFilter bool, warn func(node, message string, args ...any)) (reply protocol.AttachedReply, err error) {
	reported := make(map[string]bool, len(report.Containers))
	for _, c := range report.Containers {
		reported[c.TaskID] = true
	}
	keep := func(t *store.Task) bool { return report.Partial || reported[t.ID] }
	quota, err := quotaOf(tx.View, node, keep)
	if err != nil {
		return reply, err
	}
	for _, c := range report.Containers {
		if tx.Len() >= control.MaxBatch { // a node that was down for long may report all its containers as new
			reply.Again = true
			break
		}
		old := tx.Task(c.TaskID)
		rejected := rejections(tx.View, quota, old, c)
		for _, n := range c.Networks {
			if reason := rejected[n.ID]; reason != "" {
				reply.Refused = append(reply.Refused, protocol.Refused{TaskID: c.TaskID, Network: n.ID, Reason: reason})
			}
		}
		if old != nil && !isAttachmentOf(old, node) {
			continue
		}
		c.ContainerID = identity.UniqueContainerID(tx.View, old, node, c.ContainerID)
		next := reportedAttachment(tx.View, old, node, c, rejected, report.Partial)
		reply.Refused = append(reply.Refused, refuseUnfiltered(tx.View, next, canFilter)...)
		if !quota.setPorts(portCount(old), len(next.Status.PortStatus.Ports)) {
			warn(node, "container's published ports ignored", "container", c.Name,
				"error", fmt.Errorf("containers of a node that are not tasks may publish no more than %d ports", protocol.MaxAttachedPorts))
			next.Status.PortStatus.Ports = nil
			quota.setPorts(portCount(old), 0)
		}
		if !quota.setAliases(AliasSize(old), AliasSize(next)) {
			warn(node, "container's aliases ignored", "container", c.Name, "error", errTooManyAliases())
			for i := range next.Spec.Networks {
				next.Spec.Networks[i].Aliases = nil
			}
			if !quota.setAliases(AliasSize(old), AliasSize(next)) {
				warn(node, "container's rules replaced by none", "container", c.Name, "error", errTooManyAliases())
				next.Labels = withoutRules(next.Labels)
			}
		}
		switch {
		case old == nil && len(next.Spec.Networks) > 0:
			quota.create(tx, next)
		case old != nil && !reflect.DeepEqual(old, next):
			tx.Update(next)
		}
		reply.Again = reply.Again || len(next.NetworksAttachments) < len(next.Spec.Networks)
	}
	for _, t := range tx.TasksOnNode(node) {
		if t.Attached() && !keep(t) {
			tx.Remove(t)
		}
	}
	return reply, nil
}

func isAttachmentOf(t *store.Task, node string) bool { return t.Attached() && t.NodeID == node }

func portCount(t *store.Task) int {
	if t == nil {
		return 0
	}
	return len(t.Status.PortStatus.Ports)
}

// AliasSize returns the size of an attachment's aliases and rules on all networks, as it counts for the
// quota. t may be nil.
func AliasSize(t *store.Task) (size int) {
	if t == nil {
		return 0
	}
	for _, n := range t.Spec.Networks {
		for _, a := range n.Aliases {
			size += len(a) + protocol.AliasSize
		}
	}
	return size + len(t.Spec.Networks)*ruleSize(t.Labels)
}

// rejections returns for each network of a reported container why it must leave it, or "" if it may
// stay. t is the stored attachment, or nil if there is none.
func rejections(v *store.View, q *quota, t *store.Task, c protocol.Attached) map[string]string {
	out := map[string]string{}
	var err error
	switch {
	case t != nil && !isAttachmentOf(t, q.node.ID):
		err = fmt.Errorf("task %s is not an attachment of this node", c.TaskID)
	case t == nil && !store.IsID(c.TaskID):
		err = errors.New("the attachment has an invalid ID")
	case t == nil:
		err = q.checkCount()
	}
	count := 0
	if t != nil {
		count = len(t.Spec.Networks)
	}
	for _, n := range c.Networks {
		reason := ""
		if err != nil {
			reason = err.Error()
		} else if reason = rejectionReason(v, t, c, n.ID); reason == "" && !wantsNetwork(t, n.ID) {
			if count++; count > protocol.MaxAttachedNetworks {
				reason = errTooManyNetworks().Error()
			}
		}
		out[n.ID] = reason
	}
	return out
}

// rejectionReason returns why a container must leave a network, or "" if it may stay.
func rejectionReason(v *store.View, t *store.Task, c protocol.Attached, network string) string {
	n := v.Network(network)
	switch {
	case n == nil:
		return "the network was removed"
	case !wantsNetwork(t, network):
		// The managers do not know of this attachment, or removed it while the node was down. The
		// node could request it, so the same rules apply.
		if err := checkAttachable(n); err != nil && !n.Spec.Ingress {
			return err.Error()
		}
		return "" // the allocator has not decided yet
	}
	i := slices.IndexFunc(t.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.ID == network })
	if i < 0 {
		return t.Status.Err
	}
	if !slices.Equal(render.AddrsOn(t, network), addrsIn(c, network)) {
		return "the container's address is not the one that was allocated for it"
	}
	return ""
}

// wantsNetwork reports whether an attachment is to be on a network. t may be nil.
func wantsNetwork(t *store.Task, network string) bool {
	return t != nil && slices.ContainsFunc(t.Spec.Networks, func(c swarm.NetworkAttachmentConfig) bool { return c.Target == network })
}

// reportedAttachment returns an attachment as its node reports it, without the networks that were
// rejected. old is the stored attachment, or nil if there is none. If the report is partial, the
// attachment keeps networks that the report does not have.
func reportedAttachment(v *store.View, old *store.Task, node string, c protocol.Attached, rejected map[string]string, partial bool) *store.Task {
	if old == nil {
		old = New(node, c.TaskID)
		old.Labels = c.Labels
	}
	next := *old
	next.Name, next.Spec.NetworkAttachmentSpec = c.Name, &swarm.NetworkAttachmentSpec{ContainerID: c.ContainerID}
	next.Spec.Networks, next.NetworksAttachments, next.Beside = nil, nil, c.Beside
	next.HasGateway = c.HasGateway
	wanted := slices.Clone(old.Wanted)
	keep := func(network string) bool {
		reason, reported := rejected[network]
		return v.Network(network) != nil && (reported && reason == "" || partial && !reported)
	}
	for _, n := range old.Spec.Networks {
		if keep(n.Target) {
			if i := slices.IndexFunc(c.Networks, func(to protocol.AttachedTo) bool { return to.ID == n.Target }); i >= 0 {
				n.Aliases = c.Networks[i].Aliases
			}
			next.Spec.Networks = append(next.Spec.Networks, n)
		}
	}
	for _, n := range c.Networks {
		if !wantsNetwork(&next, n.ID) && keep(n.ID) {
			next.Spec.Networks = append(next.Spec.Networks, swarm.NetworkAttachmentConfig{Target: n.ID, Aliases: n.Aliases})
			wanted = append(addrsIn(c, n.ID), wanted...)
		}
	}
	next.Wanted = wantedAddrs(v, next.Spec.Networks, wanted)
	for _, a := range old.NetworksAttachments {
		if wantsNetwork(&next, a.Network.ID) {
			next.NetworksAttachments = append(next.NetworksAttachments, a)
		}
	}
	next.Status = statusOf(old.Status, c)
	return &next
}

// statusOf returns the status of an attachment. It is starting while the container is stopped.
func statusOf(old swarm.TaskStatus, c protocol.Attached) swarm.TaskStatus {
	if tasklife.Before(old.State, swarm.TaskStateAssigned) {
		return old // addresses are not allocated yet
	}
	next := old
	next.State, next.Message, next.Err = swarm.TaskStateStarting, "container is not running", ""
	if c.Running {
		next.State, next.Message = swarm.TaskStateRunning, "attached"
	}
	next.PortStatus.Ports = c.Ports
	if old.State != next.State {
		next.Timestamp = time.Now().UTC()
	}
	if old.ContainerStatus == nil || old.ContainerStatus.ContainerID != c.ContainerID {
		next.ContainerStatus = &swarm.ContainerStatus{ContainerID: c.ContainerID}
	}
	return next
}

// addrsIn returns the addresses of a reported container on a network.
func addrsIn(c protocol.Attached, network string) []netip.Addr {
	var out []netip.Addr
	for _, n := range c.Networks {
		for _, p := range n.Addrs {
			if n.ID == network {
				out = append(out, p.Addr())
			}
		}
	}
	return out
}
