package attachments

import (
	"cmp"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// quota limits the attachments of a node (see the limits in package protocol). It is valid for one
// transaction.
type quota struct {
	node *store.Node
	// limit is the maximum of count, the number of attachments. ports and aliases are the ports and
	// the size of the aliases of all attachments.
	limit, count, ports, aliases int
	created                      bool
}

// quotaOf returns the quota of a node with the attachments for which keep returns true.
func quotaOf(v *store.View, node string, keep func(*store.Task) bool) (*quota, error) {
	n := v.Node(node)
	if n == nil {
		return nil, rpc.UnknownNode(node)
	}
	q := &quota{node: n}
	q.limit, _ = protocol.AttachmentLimit(n.Spec.Labels) // if the label is invalid, the default applies
	for _, t := range v.TasksOnNode(node) {
		if t.Attached() && keep(t) {
			q.count++
			q.ports += len(t.Status.PortStatus.Ports)
			q.aliases += AliasSize(t)
		}
	}
	return q, nil
}

// create creates an attachment.
//
// It also updates the node object without a change. If two transactions create attachments of a
// node at the same time, possibly on different managers, they conflict. The second one is retried
// and counts the attachments of the first one.
func (q *quota) create(tx *store.Tx, t *store.Task) {
	if !q.created {
		same := *q.node
		tx.Update(&same)
		q.created = true
	}
	q.count++
	tx.Create(t)
}

// checkCount returns an error if the node may not have another attachment.
func (q *quota) checkCount() error {
	if q.count < q.limit {
		return nil
	}
	return rpc.Errorf(errdefs.ErrPermissionDenied,
		"node %s has %d containers on networks of the swarm besides its tasks, and may have no more than %d: remove some, or raise the limit with docker node update --label-add %s=NUMBER",
		cmp.Or(q.node.Hostname(), q.node.ID), q.count, q.limit, label.MaxAttachments)
}

// setPorts changes the number of ports of an attachment, or reports false if that exceeds the
// quota.
func (q *quota) setPorts(before, after int) bool {
	if after > before && q.ports-before+after > protocol.MaxAttachedPorts {
		return false
	}
	q.ports += after - before
	return true
}

// setAliases changes the size of an attachment's aliases, or reports false if that exceeds the
// quota.
func (q *quota) setAliases(before, after int) bool {
	if after > before && q.aliases-before+after > protocol.MaxNodeAliases {
		return false
	}
	q.aliases += after - before
	return true
}

func errTooManyAliases() error {
	return rpc.Errorf(errdefs.ErrPermissionDenied,
		"containers of a node that are not tasks may have aliases and rules of no more than %d bytes in total, with %d extra bytes counted for each", protocol.MaxNodeAliases, protocol.AliasSize)
}

// checkReportLength rejects a report with more containers than the node can have attached. The node
// may have some that the managers do not know, so twice the limit is allowed.
func checkReportLength(v *store.View, node string, containers int) error {
	if containers <= protocol.MaxAttachments {
		return nil
	}
	q, err := quotaOf(v, node, func(*store.Task) bool { return true })
	if err != nil {
		return err
	}
	if limit := 2 * max(protocol.MaxAttachments, q.limit, q.count); containers > limit {
		err = rpc.Errorf(errdefs.ErrInvalidArgument, "a report names %d containers on networks of the swarm, and may name no more than %d", containers, limit)
	}
	return err
}

// CheckReport rejects a report with too many containers, or with a container on more networks than it can be on. A container
// that an earlier version attached may be on more than the current limit.
func CheckReport(v *store.View, node string, containers []protocol.Attached) error {
	if err := checkReportLength(v, node, len(containers)); err != nil {
		return err
	}
	for _, c := range containers {
		limit := 2 * protocol.MaxAttachedNetworks
		if t := v.Task(c.TaskID); t != nil {
			limit = max(limit, 2*len(t.Spec.Networks))
		}
		if len(c.Networks) > limit {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "a report names %d networks of one container, and may name no more than %d", len(c.Networks), limit)
		}
	}
	return nil
}

func errTooManyNetworks() error {
	return rpc.Errorf(errdefs.ErrInvalidArgument, "a container may be on no more than %d networks of the swarm", protocol.MaxAttachedNetworks)
}

// CheckRequest returns an error if a request to attach a container is invalid or exceeds a limit.
func CheckRequest(req protocol.AttachRequest) error {
	switch {
	case len(req.Networks) >= protocol.MaxAttachedNetworks: // one more is the mesh network
		return errTooManyNetworks()
	case req.TaskID != "" && !store.IsID(req.TaskID):
		return rpc.Errorf(errdefs.ErrInvalidArgument, "invalid ID of the attachment")
	case ruleSize(req.Labels) > protocol.MaxAttachedRules:
		return rpc.Errorf(errdefs.ErrInvalidArgument, "a container's rules may have no more than %d bytes, with %d extra bytes counted for each",
			protocol.MaxAttachedRules, protocol.AliasSize)
	case len(req.ContainerID) > protocol.MaxName || len(req.Name) > protocol.MaxName:
		return rpc.Errorf(errdefs.ErrInvalidArgument, "a container's name may have no more than %d bytes", protocol.MaxName)
	}
	for _, to := range req.Networks {
		if i := slices.IndexFunc(to.Aliases, func(a string) bool { return cleanName(a) != a }); i >= 0 {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "invalid alias %.100q: it may have letters, digits, \"-\", \"_\" and \".\" only", to.Aliases[i])
		}
		named := slices.DeleteFunc(slices.Clone(to.Aliases), func(a string) bool { return a == "" })
		if len(named) != len(limitAliases(to.Aliases)) {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "a container's aliases on a network may have no more than %d bytes, and each no more than %d",
				protocol.MaxAliases, protocol.MaxName)
		}
		if len(to.Addrs) != len(firstOfEachFamily(to.Addrs)) {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "a container may have no more than one IPv4 and one IPv6 address on a network")
		}
	}
	return nil
}
