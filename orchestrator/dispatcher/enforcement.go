package dispatcher

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// Enforcement returns which nodes enforce the policies, with all changes that were committed before the call.
//
// A policy concerns the nodes of its workload, and the other nodes on the workload's overlay networks, which check its rules too. The
// latter do not count while they are down or cannot filter, because the workload's own nodes refuse what they let pass.
func (d *Dispatcher) Enforcement(ctx context.Context) (protocol.Enforcement, error) {
	acks, err := d.allPolicyAcks(ctx)
	if err != nil {
		return protocol.Enforcement{}, err
	}
	c := census{
		acks: acks, nodes: map[string]*store.Node{}, footprints: map[string]*footprint{},
		nodesOn: map[string]map[string]bool{}, peers: map[string]peerNodes{},
	}
	d.cfg.Store.View(c.read)
	out := protocol.Enforcement{Workloads: map[string]protocol.Coverage{}}
	for id, f := range c.footprints {
		out.Workloads[id] = c.coverage(f)
	}
	out.Restricted = c.coverage(&footprint{nodes: c.nodesOn[c.ingress], closed: c.restricted})
	return out, nil
}

// census computes the coverage of policies. That takes a step for each pair of a service and a node, so it must not block the store.
type census struct {
	acks       policyAcks
	ingress    string
	restricted bool
	nodes      map[string]*store.Node
	// footprints has all services and live attachments.
	footprints map[string]*footprint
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
	// sorted has the values of missing. Workloads share it.
	sorted []protocol.MissingNode
}

// read copies what the census needs from the store.
func (c *census) read(v *store.View) {
	if n := v.Ingress(); n != nil {
		c.ingress = n.ID
	}
	c.restricted = len(netpolicy.Restricted(v)) > 0
	for _, s := range v.Services() {
		c.footprints[s.ID] = &footprint{closed: netpolicy.Service(s).Closed(v)}
	}
	for t := range v.EachTask() {
		if !render.Live(t) || len(t.NetworksAttachments) == 0 || v.Node(t.NodeID) == nil {
			continue
		}
		f := cmp.Or(c.footprints[t.ServiceID], &footprint{})
		if t.Attached() {
			c.footprints[t.ID], f.closed = f, netpolicy.Container(t).Closed(v)
		}
		c.nodes[t.NodeID] = v.Node(t.NodeID)
		f.nodes = addTo(f.nodes, t.NodeID)
		for _, a := range t.NetworksAttachments {
			c.nodesOn[a.Network.ID] = addTo(c.nodesOn[a.Network.ID], t.NodeID)
			if a.Network.ID != c.ingress && v.Network(a.Network.ID) != nil {
				f.networks = addTo(f.networks, a.Network.ID)
			}
		}
	}
}

func (c *census) coverage(f *footprint) protocol.Coverage {
	peers := c.peersOn(slices.Sorted(maps.Keys(f.networks)))
	count, missing := len(peers.all), map[string]protocol.MissingNode{}
	for id := range f.nodes {
		n := c.nodes[id]
		if !f.closed && !n.Supports(capability.NetworkPolicy) {
			continue
		}
		if !peers.all[id] {
			count++
		}
		if !n.Supports(capability.NetworkPolicy) {
			missing[id] = protocol.MissingNode{ID: id, Hostname: n.Hostname(), Reason: protocol.NodeUnsupported}
		} else if !has(peers.missing, id) {
			c.judge(n, c.ingress, missing)
		}
	}
	if len(missing) == 0 {
		return protocol.Coverage{Nodes: count, Missing: peers.sorted}
	}
	maps.Copy(missing, peers.missing)
	return protocol.Coverage{Nodes: count, Missing: sortMissing(missing)}
}

func sortMissing(missing map[string]protocol.MissingNode) []protocol.MissingNode {
	return slices.SortedFunc(maps.Values(missing), func(a, b protocol.MissingNode) int { return cmp.Compare(a.ID, b.ID) })
}

func (c *census) peersOn(networks []string) peerNodes {
	k := strings.Join(networks, " ")
	if p, cached := c.peers[k]; cached {
		return p
	}
	p := peerNodes{all: map[string]bool{}, missing: map[string]protocol.MissingNode{}}
	for _, network := range networks {
		for id := range c.nodesOn[network] {
			if n := c.nodes[id]; placement.Reached(n) && n.Supports(capability.NetworkPolicy) {
				p.all[id] = true
				c.judge(n, network, p.missing)
			}
		}
	}
	p.sorted = sortMissing(p.missing)
	c.peers[k] = p
	return p
}

// judge adds a node to missing unless it holds the policies and revocations of a network.
func (c *census) judge(n *store.Node, network string, missing map[string]protocol.MissingNode) {
	m := protocol.MissingNode{ID: n.ID, Hostname: n.Hostname()}
	switch ack, responds := c.acks[n.ID]; {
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
