package importer

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
)

// node is a machine as seen by the Docker swarm (old) and by the new cluster (target). target is nil if the machine has not joined the
// new cluster.
type node struct {
	old    swarm.Node
	target *swarm.Node
}

func (n node) name() string { return n.old.Description.Hostname }

// matchNodes finds the nodes of the Docker swarm in the new cluster: by hostname, or by address if several have the same name.
func matchNodes(from, to []swarm.Node) []node {
	var out []node
	for _, old := range from {
		n := node{old: old}
		var same []*swarm.Node
		for i := range to {
			if to[i].Description.Hostname == old.Description.Hostname {
				same = append(same, &to[i])
			}
		}
		if len(same) > 1 {
			same = slices.DeleteFunc(same, func(h *swarm.Node) bool { return h.Status.Addr != old.Status.Addr })
		}
		if len(same) == 1 {
			n.target = same[0]
		}
		out = append(out, n)
	}
	return out
}

// address returns the address of a node, or the zero value if it is unknown. Docker shows 0.0.0.0 as the status address of some managers.
func address(n swarm.Node) netip.Addr {
	if m := n.ManagerStatus; m != nil {
		if a, err := netip.ParseAddrPort(m.Addr); err == nil {
			return a.Addr().Unmap()
		}
	}
	a, err := netip.ParseAddr(n.Status.Addr)
	if err != nil || a.IsUnspecified() || a.IsLoopback() {
		return netip.Addr{}
	}
	return a.Unmap()
}

// missingLabels returns the labels that the node has in the Docker swarm but not in the new cluster.
func (n node) missingLabels() map[string]string {
	out := map[string]string{}
	for name, value := range n.old.Spec.Labels {
		if _, has := n.target.Spec.Labels[name]; !has {
			out[name] = value
		}
	}
	return out
}

// availability returns the availability to set in the new cluster. A node that was already drained or paused there keeps that
// setting.
func (n node) availability() swarm.NodeAvailability {
	if n.target.Spec.Availability == swarm.NodeAvailabilityActive {
		return n.old.Spec.Availability
	}
	return n.target.Spec.Availability
}

// object describes what changes on a node.
func (n node) object() Object {
	o := Object{Kind: "node", Name: n.name()}
	if n.target == nil {
		o.Notes = []string{"meshd does not run there, or is not in this cluster: meshctl node add --beside-swarm"}
		return o
	}
	if addr, oldAddr := address(*n.target), address(n.old); addr.IsValid() && oldAddr.IsValid() && addr != oldAddr {
		o.Notes = append(o.Notes, fmt.Sprintf("has the address %s here and %s there: check that it is the same machine", addr, oldAddr))
	}
	if labels := n.missingLabels(); len(labels) > 0 {
		o.Changes = true
		o.Notes = append(o.Notes, "gets "+phrase.Count(len(labels), "label"))
	}
	for name, value := range n.old.Spec.Labels {
		if current, has := n.target.Spec.Labels[name]; has && current != value {
			o.Notes = append(o.Notes, fmt.Sprintf("label %s is %q here and %q there", name, current, value))
		}
	}
	if a := n.availability(); a != n.target.Spec.Availability {
		o.Changes = true
		o.Notes = append(o.Notes, "availability "+string(a))
	}
	if n.old.Spec.Role != n.target.Spec.Role {
		o.Notes = append(o.Notes, fmt.Sprintf("%s here, %s there: matters for constraints on node.role", n.target.Spec.Role, n.old.Spec.Role))
	}
	return o
}
