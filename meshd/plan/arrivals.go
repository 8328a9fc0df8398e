package plan

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

// Arrival is a port of a task that a published port or a route leads to.
type Arrival struct {
	ipvs.Target
	Route bool
}

// Arrivals returns where a task gets its visitors over IPv4. e is its endpoint on the ingress network.
func Arrivals(t protocol.Assignment, e protocol.Endpoint) (out []Arrival) {
	addr, ports := ipv4(e.Addrs), cmp.Or(t.Endpoint, &swarm.EndpointSpec{}).Ports
	for _, p := range ports {
		if !t.HasGateway { // otherwise the engine publishes it
			out = append(out, Arrival{Target: ipvs.Target{Addr: addr, Port: uint16(cmp.Or(p.TargetPort, p.PublishedPort)), Protocol: protocolOf(p)}})
		}
	}
	routes, _ := route.Parse(t.Service.Labels) // invalid ones are not served
	for _, r := range routes {
		if port := cmp.Or(r.Port, DefaultPort(ingressPorts(ports), e.Exposed)); port != 0 && r.Forwards() {
			out = append(out, Arrival{ipvs.Target{Addr: addr, Port: port, Protocol: ipvs.TCP}, true})
		}
	}
	return out
}

// visitorPorts returns policy.State.VisitorPorts and VisitorPortsAt: ping, the ports of HTTP, and those that services publish on every
// node. It assumes that the other nodes have the flags of this one. The names of their interfaces are unknown, and select nothing.
func visitorPorts(in Input, ingress protocol.Network, nodes []netip.Addr) (all []policy.Ports, at map[netip.Addr][]policy.Ports) {
	all, at = []policy.Ports{{Protocol: policy.ICMP}}, map[netip.Addr][]policy.Ports{}
	for kind, addresses := range map[policy.Protocol][]string{
		policy.TCP: slices.Concat([]string{":80", ":443"}, in.HTTP, in.HTTPS), policy.UDP: append([]string{":443"}, in.HTTPS...),
	} {
		for _, address := range addresses {
			_, text, _ := net.SplitHostPort(address)
			if port, _ := strconv.ParseUint(text, 10, 16); port != 0 {
				all = append(all, policy.Port(kind, uint16(port)))
			}
		}
	}
	known := local{PublishOn: in.PublishOn, Interfaces: slices.Concat(in.Interfaces, in.Floating, []Interface{{Addrs: nodes}})}
	for _, s := range ingress.Services {
		for _, p := range s.Ports {
			port := policy.Port(publish.Protocol(p), uint16(p.PublishedPort))
			addrs, everywhere := publishAddrs(known, s.Labels, p.PublishedPort)
			if everywhere {
				all = append(all, port)
			}
			for _, a := range addrs {
				at[a] = append(at[a], port)
			}
		}
	}
	for a, ports := range at {
		at[a] = policy.JoinPorts(ports)
	}
	return policy.JoinPorts(all), at
}
