package plan

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/web/route"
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
		if !t.WayOut { // otherwise the engine publishes it
			out = append(out, Arrival{Target: ipvs.Target{Addr: addr, Port: uint16(cmp.Or(p.TargetPort, p.PublishedPort)), Protocol: protocolOf(p)}})
		}
	}
	routes, _ := route.Parse(t.Service.Labels) // invalid ones are not served
	for _, r := range routes {
		if port := cmp.Or(r.Port, defaultPort(ingressPorts(ports), e.Exposed)); port != 0 && r.Forwards() {
			out = append(out, Arrival{ipvs.Target{Addr: addr, Port: port, Protocol: ipvs.TCP}, true})
		}
	}
	return out
}

// visitorPorts returns policy.State.VisitorPorts: ping, the ports of HTTP, and those that services publish on every node.
func visitorPorts(ingress protocol.Network) []policy.Ports {
	numbers := map[policy.Protocol][]uint16{policy.TCP: {80, 443}, policy.UDP: {443}}
	for _, s := range ingress.Services {
		for _, p := range s.Ports {
			kind := policy.Protocol(protocolOf(p))
			numbers[kind] = append(numbers[kind], uint16(p.PublishedPort))
		}
	}
	out := []policy.Ports{{Protocol: policy.ICMP}}
	for _, kind := range []policy.Protocol{policy.TCP, policy.UDP} {
		for _, port := range slices.Sorted(slices.Values(numbers[kind])) {
			if last := &out[len(out)-1]; last.Protocol == kind && port-last.Last <= 1 {
				last.Last = port
			} else {
				out = append(out, policy.Ports{Protocol: kind, First: port, Last: port})
			}
		}
	}
	return out
}
