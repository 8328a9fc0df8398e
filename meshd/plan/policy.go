package plan

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// workloads are workloads by ID.
type workloads map[string]*policy.Workload

// assemblePolicy returns the state of network policy. Unchanged workloads keep their pointers.
func (c *Compiler) assemblePolicy(in Input, d devices) policy.State {
	var s policy.State
	if !in.Enforcing && !slices.ContainsFunc(in.Networks, func(n protocol.Network) bool { return c.parts[n.ID].hasPolicy }) {
		c.workloads = nil
		return s
	}
	all := joinWorkloads(in, c.parts)
	s.Routes = d.addWorkloads(all)
	for _, n := range in.Networks {
		s.Routes = append(s.Routes, c.parts[n.ID].policyRoutes()...)
		if n.Ingress {
			s.IngressVNI, s.Restricted, s.Nodes = n.VNI, in.Settings.Restricted, allNodeAddrs(in)
			s.VisitorPorts, s.VisitorPortsAt = visitorPorts(in, n, s.Nodes)
			for _, sub := range n.Subnets {
				s.Gateways = append(s.Gateways, sub.Gateway)
			}
			all.addRoutes(in, n)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if old := c.workloads[id]; old.Equal(all[id]) {
			all[id] = old
		}
		s.Workloads = append(s.Workloads, all[id])
	}
	c.workloads = all
	return s
}

// joinWorkloads returns new workloads with their addresses on all networks. If the networks disagree about one, the newest is right.
func joinWorkloads(in Input, parts map[string]*part) workloads {
	all, revisions := workloads{}, map[string]uint64{}
	for _, n := range in.Networks {
		p := parts[n.ID]
		if p.workloads == nil {
			p.workloads = workloadsOn(n, in.Self)
			p.addSecondAddrs(in.Self)
		}
		for id, w := range p.workloads {
			joined, other := *w, all[id]
			if w.Kind != "" && n.Revision >= revisions[id] {
				revisions[id] = n.Revision
			} else if other != nil {
				joined = *other
			}
			if other != nil {
				joined.Addresses = slices.Concat(other.Addresses, w.Addresses)
			}
			all[id] = &joined
		}
	}
	return all
}

// workloadsOn returns the workloads that have an address on a network. That of a removed service has only its ID.
func workloadsOn(n protocol.Network, self string) workloads {
	all := make(workloads, len(n.Services))
	for _, s := range n.Services {
		all[s.ID] = &policy.Workload{ID: s.ID, Kind: policy.Service, Name: s.Name, Stack: s.Labels[store.StackLabel], Policy: s.Policy}
	}
	taken := make(map[netip.Addr]bool, len(n.Endpoints))
	add := func(w *policy.Workload, addrs []netip.Addr, task string, local bool) {
		for _, addr := range addrs {
			if !taken[addr] {
				taken[addr] = true
				w.Addresses = append(w.Addresses, policy.Address{VNI: n.VNI, Addr: addr, Task: task, Local: local})
			}
		}
	}
	for _, e := range n.Endpoints { // as in the overlay, a local container wins if two have an address for a moment
		if e.NodeID == self {
			add(all.of(e), e.Addrs, e.TaskID, true)
		}
	}
	if !n.Ingress {
		for _, e := range n.Endpoints {
			add(all.of(e), e.Addrs, e.TaskID, false)
		}
		for _, s := range n.Services {
			add(all[s.ID], s.VIPs, "", false)
		}
	}
	maps.DeleteFunc(all, func(_ string, w *policy.Workload) bool { return len(w.Addresses) == 0 })
	return all
}

// of returns the workload of an endpoint, and adds it if it is new.
func (all workloads) of(e protocol.Endpoint) *policy.Workload {
	w := policy.Workload{ID: cmp.Or(e.ServiceID, e.TaskID)}
	if e.Workload != nil {
		w = *e.Workload
	}
	if all[w.ID] == nil {
		all[w.ID] = new(w)
	}
	return all[w.ID]
}

// addRoutes gives the rules for the HTTP proxy the ports on which it calls this node's tasks.
func (all workloads) addRoutes(in Input, ingress protocol.Network) {
	routed := map[netip.Addr][]uint16{}
	for _, t := range httpTargets(in, ingress) {
		routed[t.Addr] = append(routed[t.Addr], t.Port)
	}
	for _, w := range all {
		var ports []uint16
		for _, a := range w.Addresses {
			if a.VNI == ingress.VNI {
				ports = append(ports, routed[a.Addr]...)
			}
		}
		if slices.Sort(ports); len(ports) > 0 {
			w.Policy = w.Policy.WithRoutes(slices.Compact(ports))
		}
	}
}

// allNodeAddrs returns the addresses of this node, the data addresses of the others, and the floating ones.
func allNodeAddrs(in Input) []netip.Addr {
	var out []netip.Addr
	for _, a := range in.Settings.Floating {
		out = append(out, a.Addr)
	}
	for _, a := range nodeAddrs(in.Interfaces) {
		out = append(out, a.Unmap().WithZone(""))
	}
	for _, n := range in.Nodes {
		if n.DataAddr.IsValid() {
			out = append(out, underlay(n))
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// metadataGrants returns the metadata services that the rules of this node's containers open.
func metadataGrants(s policy.State) (out []overlay.MetadataGrant) {
	for _, w := range s.Workloads {
		for _, to := range w.Policy.To.Metadata() {
			for _, a := range w.Addresses {
				if a.Local && a.VNI == s.IngressVNI {
					out = append(out, overlay.MetadataGrant{From: a.Addr, To: to})
				}
			}
		}
	}
	return out
}
