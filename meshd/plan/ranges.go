package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// heldRange is a range with the task that gets its packets, which is zero if there is none.
type heldRange struct {
	overlay.Range
	holder protocol.Endpoint
	// second says that it is one address of the network's subnets.
	second bool
}

// rangesOn returns the ranges of a network's services. Managers refuse conflicts, but versions up to 0.7 could store a range twice.
// Then the first service has it, and no range gets the address of a container or a virtual IP.
func rangesOn(n protocol.Network, nodes map[string]node, self string) (out []heldRange) {
	var taken map[netip.Addr]bool
	for _, s := range n.Services {
		if len(s.Ranges) == 0 {
			continue
		}
		if taken == nil {
			taken = takenAddrs(n)
		}
		holder, local := routersOf(n, s.ID, nodes, self)
		for _, p := range s.Ranges {
			r := heldRange{Range: overlay.Range{Prefix: p, Routers: local}, holder: holder, second: inSubnet(n, p)}
			if i := slices.IndexFunc(holder.Addrs, func(a netip.Addr) bool { return a.Is4() == p.Addr().Is4() }); i >= 0 {
				r.Via, r.Node = holder.Addrs[i], nodes[holder.NodeID].DataAddr
			}
			if holder.NodeID == self {
				r.Node = netip.Addr{}
			}
			if r.second {
				out = append(out, r.split(taken)...)
			} else if !slices.ContainsFunc(out, func(o heldRange) bool { return !o.second && o.Prefix.Overlaps(p) }) {
				out = append(out, r)
			}
		}
	}
	return out
}

// split returns a range for each address that is not taken, and takes it.
func (r heldRange) split(taken map[netip.Addr]bool) (out []heldRange) {
	for p, a := r.Prefix, r.Prefix.Addr(); p.Contains(a); a = a.Next() {
		if !taken[a] {
			r.Prefix, taken[a] = netip.PrefixFrom(a, a.BitLen()), true
			out = append(out, r)
		}
	}
	return out
}

func inSubnet(n protocol.Network, p netip.Prefix) bool {
	return slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Bits() <= p.Bits() && s.Prefix.Contains(p.Addr()) })
}

func takenAddrs(n protocol.Network) map[netip.Addr]bool {
	taken := map[netip.Addr]bool{}
	for _, e := range n.Endpoints {
		for _, a := range e.Addrs {
			taken[a] = true
		}
	}
	for _, s := range n.Services {
		for _, a := range s.VIPs {
			taken[a] = true
		}
	}
	return taken
}

// routersOf returns the task that holds the ranges of a service, and the IDs of its tasks on this node. All nodes choose the same holder
// without asking anybody. A starting task qualifies last, since its health check may need the ranges.
func routersOf(n protocol.Network, service string, nodes map[string]node, self string) (holder protocol.Endpoint, local []string) {
	states := []protocol.EndpointState{protocol.EndpointServing, protocol.EndpointDraining, protocol.EndpointStarting}
	rank := func(e protocol.Endpoint) int {
		if nodes[e.NodeID].unavailable() {
			return len(states)
		}
		return slices.Index(states, e.State)
	}
	for _, e := range n.Endpoints {
		if e.ServiceID != service {
			continue
		}
		if on := nodes[e.NodeID]; e.NodeID == self {
			local = append(local, e.TaskID)
		} else if on.state == nodeReplaced || !on.DataAddr.IsValid() {
			continue
		}
		if holder.TaskID == "" || cmp.Or(rank(e)-rank(holder), e.Slot-holder.Slot, cmp.Compare(e.NodeID, holder.NodeID)) < 0 {
			holder = e
		}
	}
	return holder, local
}

func (p *part) overlayRanges() (out []overlay.Range) {
	for _, r := range p.ranges {
		out = append(out, r.Range)
	}
	return out
}

// addSecondAddrs gives them to the workloads of their holders.
func (p *part) addSecondAddrs(self string) {
	for _, r := range p.ranges {
		if w := p.workloads[r.holder.ServiceID]; w != nil && r.second {
			w.Addresses = append(w.Addresses, policy.Address{VNI: p.from.VNI, Addr: r.Prefix.Addr(), Task: r.holder.TaskID, Local: r.holder.NodeID == self})
		}
	}
}

// policyRoutes returns the routed ranges, and the subnets as exceptions from them.
func (p *part) policyRoutes() (out []policy.Route) {
	for _, r := range p.ranges {
		if r.second {
			continue
		}
		out = append(out, policy.Route{VNI: p.from.VNI, Prefix: r.Prefix, Via: r.Via})
		for _, s := range p.from.Subnets {
			if s.Prefix.Overlaps(r.Prefix) {
				out = append(out, policy.Route{VNI: p.from.VNI, Prefix: s.Prefix})
			}
		}
	}
	return out
}
