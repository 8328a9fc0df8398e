package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/egress"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// egressTasks are the tasks on the mesh network by their label.Egress.
type egressTasks struct {
	byLabel map[string][]protocol.Endpoint
	// unbound is as in overlay.Exits. It leaves out the tasks of removed services, whose labels are not known.
	unbound []string
}

func egressTasksOf(n protocol.Network, self string) egressTasks {
	out, unlabelled := egressTasks{byLabel: map[string][]protocol.Endpoint{}}, make(map[string]bool, len(n.Services))
	for _, s := range n.Services {
		unlabelled[s.ID] = s.Labels[label.Egress] == ""
	}
	for _, e := range n.Endpoints {
		if e.Egress != "" {
			out.byLabel[e.Egress] = append(out.byLabel[e.Egress], e)
		} else if e.NodeID == self && (e.Workload != nil || unlabelled[e.ServiceID]) {
			out.unbound = append(out.unbound, e.TaskID)
		}
	}
	return out
}

// assembleEgress returns the gateways of this node's tasks, and the tasks whose gateway this node is or may become.
func assembleEgress(in Input, nodes map[string]node, mesh *part) overlay.Exits {
	out := overlay.Exits{Unbound: mesh.egress.unbound}
	for text, endpoints := range mesh.egress.byLabel {
		origin, _ := egress.Parse(text) // an invalid label allows nothing
		for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
			source := origin.AddrFor(family)
			gateway, candidate := gatewayOf(in, origin.Node, source)
			for _, e := range endpoints {
				switch i := slices.IndexFunc(e.Addrs, func(a netip.Addr) bool { return a.Is4() == family.Is4() }); {
				case i < 0:
				case e.NodeID == in.Self:
					out.Local = append(out.Local, overlay.Exit{TaskID: e.TaskID, Addr: e.Addrs[i], Node: tunnelEnd(in, nodes, gateway), Source: source})
				case candidate || gateway == in.Self:
					out.Remote = append(out.Remote, overlay.Exit{TaskID: e.TaskID, Addr: e.Addrs[i], Node: tunnelEnd(in, nodes, e.NodeID), Source: source})
				}
			}
		}
	}
	for _, list := range [][]overlay.Exit{out.Local, out.Remote} {
		slices.SortStableFunc(list, func(a, b overlay.Exit) int { return cmp.Compare(a.TaskID, b.TaskID) })
	}
	if len(out.Local) > 0 {
		out.Direct = allNodeAddrs(in)
	}
	return out
}

// gatewayOf returns the ID of the node with a name or a floating address, or "" if there is none. candidate reports whether packets for
// the address may arrive at this node before or after it holds it.
func gatewayOf(in Input, name string, addr netip.Addr) (id string, candidate bool) {
	for _, a := range in.Settings.Floating {
		if a.Addr == addr {
			return cmp.Or(in.Holders[addr], a.Last.Node), slices.Contains(a.Candidates, in.Self) || slices.Contains(nodeAddrs(in.Floating), addr)
		}
	}
	for _, n := range in.Nodes {
		if n.ID == name { // a node could report the ID of another one as its hostname
			return n.ID, false
		}
		if n.Hostname == name && name != "" {
			id = n.ID
		}
	}
	return id, false
}

// tunnelEnd returns the address by which the overlay knows a node, or the zero address if it does not.
func tunnelEnd(in Input, nodes map[string]node, id string) netip.Addr {
	switch {
	case id == in.Self:
		return in.SelfAddr
	case nodes[id].state == nodeReplaced:
		return netip.Addr{}
	}
	return nodes[id].DataAddr
}
