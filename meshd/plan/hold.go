package plan

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

// Hold is a virtual IP or a published port at which TCP connections wait for a task.
type Hold struct {
	Key     ipvs.Key
	Service string // ID
	Wait    time.Duration
	// Sleeping says that the service must be woken, and Serving that it has a backend for new connections.
	Sleeping, Serving bool
	// Policy is that of the tasks. Port is the one that a published port leads to, or zero if the client's stays.
	Policy policy.Policy
	Port   uint16
}

// holdsOf returns the holds among the load-balanced services of svc.
func holdsOf(balanced []ipvs.Service, svc protocol.Service, port uint32) (holds []Hold) {
	for _, s := range balanced {
		if s.Hold {
			holds = append(holds, Hold{s.Key, svc.ID, svc.Wait, svc.Sleeping, len(s.Choosable()) > 0, svc.Policy, uint16(port)})
		}
	}
	return holds
}

// holdsPorts reports whether clients wait at a service's published ports. They do not where only local tasks serve, and all are elsewhere.
func holdsPorts(n protocol.Network, svc protocol.Service, self string) bool {
	if svc.Wait == 0 || svc.Labels[label.Ingress] != ingressLocal {
		return svc.Wait > 0
	}
	nodes := map[string]bool{}
	for _, e := range n.Endpoints {
		if e.ServiceID == svc.ID {
			nodes[e.NodeID] = true
		}
	}
	return nodes[self] || len(nodes) == 0
}

// withoutIPv6 removes the ports for IPv6 clients if the network gives tasks no such address.
func withoutIPv6(ports []ipvs.Service, n protocol.Network) []ipvs.Service {
	if slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Addr().Is6() }) {
		return ports
	}
	return slices.DeleteFunc(ports, func(s ipvs.Service) bool { return s.VIP.Is6() && len(s.Backends) == 0 })
}

// Refuses reports whether the tasks' policy would refuse a connection. The kernel has applied the client's own.
func (h Hold) Refuses(x *policy.Index, from, to netip.AddrPort) bool {
	if from.Addr().IsLoopback() { // as in the load balancer
		from = to
	}
	source, _ := x.Ends(policy.Connection{VNI: h.Key.VNI, Source: from, Destination: to, Inbound: true})
	tasks := policy.End{Workload: &policy.Workload{Policy: h.Policy}}
	return policy.Decide(source, tasks, policy.TCP, cmp.Or(h.Port, to.Port()), nil).Destination.Verdict == policy.Refused
}
