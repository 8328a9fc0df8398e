package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

// addCallees makes a callee of each virtual IP whose service declares protocols. Its tasks are the load balancer's backends, so requests
// and connections follow the same rules.
func (p *part) addCallees() {
	declared := map[netip.Addr]routing.Callee{}
	for _, s := range p.from.Services {
		if protocols, _ := label.Protocols(s.Labels[label.Protocol]); len(protocols) > 0 { // a stored value may be invalid
			for _, vip := range s.VIPs {
				declared[vip] = routing.Callee{
					ID: s.ID, Name: s.Name, VIP: vip, Protocols: protocols, Held: s.Held, Sleep: routing.Sleep{Wait: s.Wait, Sleeping: s.Sleeping},
				}
			}
		}
	}
	if len(declared) == 0 {
		return
	}
	endpoints := map[netip.Addr]*protocol.Endpoint{}
	for i, e := range p.from.Endpoints {
		for _, a := range e.Addrs {
			endpoints[a] = &p.from.Endpoints[i]
		}
	}
	for i, s := range p.services {
		c, found := declared[s.VIP]
		if !found {
			continue
		}
		c.Ejection, c.Affinity = routing.Ejection(s.Ejection), s.Affinity
		for _, b := range s.Backends {
			c.Tasks = append(c.Tasks, calledTask(s, b, endpoints[b.Addr]))
		}
		p.services[i].ByPacket, p.callees = true, append(p.callees, c)
	}
}

func calledTask(s ipvs.Service, b ipvs.Backend, e *protocol.Endpoint) routing.CalledTask {
	return routing.CalledTask{Addr: b.Addr, Task: routing.Task{
		ID: e.TaskID, Name: e.Name, Draining: b.Draining, Local: b.Local, Weight: max(b.Weight, 1), Distant: b.Distant || s.PreferLocal && !b.Local,
	}}
}

// assembleCalls returns the callees of all networks, and the tasks of this node that may call one. They have no namespaces yet.
func (c *Compiler) assembleCalls(in Input) (callees []routing.Callee, callers []routing.Caller) {
	for _, n := range in.Networks {
		callees = append(callees, c.parts[n.ID].callees...)
	}
	if len(callees) == 0 {
		return nil, nil
	}
	for _, a := range in.Tasks {
		if calls := c.callsOf(a); len(calls) > 0 {
			callers = append(callers, routing.Caller{
				Task: a.Task.ID, Service: a.Task.ServiceID, Name: cmp.Or(a.ServiceName, a.Task.Name), Calls: calls,
			})
		}
	}
	return callees, callers
}

// callsOf returns the declared ports on a task's networks, sorted. It leaves those that policy refuses to the kernel, which records that.
func (c *Compiler) callsOf(a protocol.Assignment) (calls []netip.AddrPort) {
	from := policy.End{Workload: cmp.Or(c.workloads[a.Task.ID], c.workloads[a.Task.ServiceID])}
	for _, at := range a.Task.NetworksAttachments {
		for _, callee := range cmp.Or(c.parts[at.Network.ID], &part{}).callees {
			for port := range callee.Protocols {
				if policy.Decide(from, policy.End{Workload: c.workloads[callee.ID]}, policy.TCP, port, nil).Verdict() != policy.Refused {
					calls = append(calls, netip.AddrPortFrom(callee.VIP, port))
				}
			}
		}
	}
	slices.SortFunc(calls, netip.AddrPort.Compare)
	return calls
}
