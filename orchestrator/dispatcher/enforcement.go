package dispatcher

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/access"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Enforcement returns which nodes enforce the policies, with all changes that were committed before the call.
//
// A policy concerns the nodes of its workload, and the other nodes on the workload's overlay networks, which check its rules too. The
// latter do not count while they are down or cannot filter, because the workload's own nodes refuse what they let pass.
func (d *Dispatcher) Enforcement(ctx context.Context) (out protocol.Enforcement, err error) {
	acks, err := d.allPolicyAcks(ctx)
	if err == nil {
		d.cfg.Store.View(func(v *store.View) { out = enforcement(v, acks) })
	}
	return out, err
}

func enforcement(v *store.View, acks policyAcks) protocol.Enforcement {
	c := census{view: v, acks: acks, nodesOn: map[string]map[string]bool{}, peers: map[string]peerNodes{}}
	if n := v.Ingress(); n != nil {
		c.ingress = n.ID
	}
	out := protocol.Enforcement{Workloads: map[string]protocol.Coverage{}}
	for _, s := range v.Services() {
		out.Workloads[s.ID] = protocol.Coverage{}
	}
	for id, f := range c.footprints() {
		out.Workloads[id] = c.coverage(f)
	}
	out.Restricted = c.coverage(&footprint{nodes: c.nodesOn[c.ingress], closed: len(access.Restricted(v)) > 0})
	return out
}

// census computes the coverage of policies within one view.
type census struct {
	view    *store.View
	acks    policyAcks
	ingress string
	// nodesOn has the nodes with live tasks by network.
	nodesOn map[string]map[string]bool
	// peers caches peersOn, because thousands of services may share a network with thousands of nodes.
	peers map[string]peerNodes
}

// footprint has the IDs of the nodes and the overlay networks of a workload. closed says that it has a policy.
type footprint struct {
	nodes, networks map[string]bool
	closed          bool
}

// peerNodes are the nodes that check rules on some overlay networks.
type peerNodes struct {
	all     map[string]bool
	missing map[string]protocol.MissingNode
}

// footprints returns those of all workloads with live tasks, and fills in nodesOn.
func (c *census) footprints() map[string]*footprint {
	out := map[string]*footprint{}
	for t := range c.view.EachTask() {
		if !live(t) || len(t.NetworksAttachments) == 0 || c.view.Node(t.NodeID) == nil {
			continue
		}
		id := t.ServiceID
		if t.Hook() || t.Attached() {
			id = t.ID
		}
		f := out[id]
		if f == nil {
			subject, _ := access.Task(c.view, t)
			f = &footprint{closed: subject.Closed(c.view)}
			out[id] = f
		}
		f.nodes = addTo(f.nodes, t.NodeID)
		for _, a := range t.NetworksAttachments {
			c.nodesOn[a.Network.ID] = addTo(c.nodesOn[a.Network.ID], t.NodeID)
			if a.Network.ID != c.ingress && c.view.Network(a.Network.ID) != nil {
				f.networks = addTo(f.networks, a.Network.ID)
			}
		}
	}
	return out
}

func (c *census) coverage(f *footprint) protocol.Coverage {
	peers := c.peersOn(slices.Sorted(maps.Keys(f.networks)))
	count, missing := len(peers.all), maps.Clone(peers.missing)
	for id := range f.nodes {
		n := c.view.Node(id)
		if !f.closed && !placement.EnforcesPolicy(n.Description) {
			continue
		}
		if !peers.all[id] {
			count++
		}
		c.judge(n, c.ingress, missing)
	}
	byID := func(a, b protocol.MissingNode) int { return cmp.Compare(a.ID, b.ID) }
	return protocol.Coverage{Nodes: count, Missing: slices.SortedFunc(maps.Values(missing), byID)}
}

func (c *census) peersOn(networks []string) peerNodes {
	k := strings.Join(networks, " ")
	if p, cached := c.peers[k]; cached {
		return p
	}
	p := peerNodes{all: map[string]bool{}, missing: map[string]protocol.MissingNode{}}
	for _, network := range networks {
		for id := range c.nodesOn[network] {
			if n := c.view.Node(id); placement.Reached(n) && placement.EnforcesPolicy(n.Description) {
				p.all[id] = true
				c.judge(n, network, p.missing)
			}
		}
	}
	c.peers[k] = p
	return p
}

// judge adds a node to missing unless it enforces the policies of a network.
func (c *census) judge(n *store.Node, network string, missing map[string]protocol.MissingNode) {
	m := protocol.MissingNode{ID: n.ID, Hostname: n.Hostname()}
	switch ack, responds := c.acks[n.ID]; {
	case !placement.EnforcesPolicy(n.Description):
		m.Reason = protocol.NodeUnsupported
	case !placement.Reached(n):
		m.Reason = protocol.NodeDown
	case !responds:
		m.Reason = protocol.NodeSilent
	case ack.Error != "":
		m.Reason, m.Error = protocol.NodeFailing, ack.Error
	case ack.Behind[network]:
		m.Reason = protocol.NodePending
	default:
		return
	}
	missing[n.ID] = m
}
