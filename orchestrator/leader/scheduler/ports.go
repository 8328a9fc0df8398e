package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

type hostPort struct {
	protocol network.IPProtocol
	number   uint32
}

func (p hostPort) String() string { return fmt.Sprintf("%d/%s", p.number, p.protocol) }

func hostPortOf(p swarm.PortConfig) hostPort {
	return hostPort{cmp.Or(p.Protocol, network.TCP), p.PublishedPort}
}

// publishedPorts holds the name and the published ports of a service.
type publishedPorts struct {
	name, stack string
	// host holds the ports in mode host. For those without a number, each task gets one.
	host []swarm.PortConfig
	// ingress holds the ports of the routing mesh, which are taken on every node.
	ingress []hostPort
}

func publishedPortsOf(s *store.Service) publishedPorts {
	out := publishedPorts{name: s.Spec.Name, stack: s.Stack()}
	ports := s.Endpoint.Ports
	if s.Active().EndpointSpec != nil {
		ports = append(slices.Clone(s.Active().EndpointSpec.Ports), ports...)
		out.host = slices.DeleteFunc(slices.Clone(s.Active().EndpointSpec.Ports), func(p swarm.PortConfig) bool {
			return p.PublishMode != swarm.PortConfigPublishModeHost
		})
	}
	for _, p := range ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
			out.ingress = append(out.ingress, hostPortOf(p))
		}
	}
	for i := range out.host {
		out.host[i].Name = "" // it may be long, and is stored with each task
		out.host[i].Protocol = cmp.Or(out.host[i].Protocol, network.TCP)
		if onHostNetwork(s.Active().TaskTemplate.Networks) {
			out.host[i].PublishedPort = out.host[i].TargetPort // the task opens ports on the node itself
		}
	}
	return out
}

func onHostNetwork(networks []swarm.NetworkAttachmentConfig) bool {
	return slices.ContainsFunc(networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost })
}

// portsOf returns the ports that a task holds on its node.
func portsOf(ports []swarm.PortConfig) []hostPort {
	var out []hostPort
	for _, p := range ports {
		if p.PublishedPort != 0 {
			out = append(out, hostPortOf(p))
		}
	}
	return out
}

// assignPorts selects the host-mode ports of a task on this node. ok is false if one is
// taken or none is left.
func (n *node) assignPorts(req *requirements) (ports []swarm.PortConfig, ok bool) {
	if len(req.ports) == 0 {
		return nil, true
	}
	assigned := map[hostPort]bool{}
	free := map[network.IPProtocol]uint32{} // no port above these is free
	for _, p := range req.ports {
		key := hostPortOf(p)
		if key.number == 0 {
			taken := func() bool {
				return n.ports[key] > 0 || req.ingressPorts[key] || assigned[key] || req.granted(key.protocol, key.number)
			}
			for key.number = cmp.Or(free[key.protocol], limits.LastDynamicPort); key.number >= limits.FirstDynamicPort && taken(); {
				key.number--
			}
			if free[key.protocol] = key.number; key.number < limits.FirstDynamicPort {
				return nil, false
			}
		}
		if n.ports[key] > 0 {
			return nil, false
		}
		assigned[key] = true
		p.PublishedPort = key.number
		ports = append(ports, p)
	}
	return ports, true
}

// hasPorts reports whether the host-mode ports of a task are available. It is called for
// all nodes, so it returns early where it can.
func hasPorts(n *node, req *requirements) bool {
	for _, p := range req.ports {
		if p.PublishedPort == 0 {
			_, ok := n.assignPorts(req)
			return ok
		}
		if len(n.ports) > 0 && n.ports[hostPortOf(p)] > 0 {
			return false
		}
	}
	return true
}

// explainPorts names the services that hold the requested ports.
func explainPorts(failed []*node, req *requirements) string {
	wanted := map[hostPort]bool{}
	for _, p := range portsOf(req.ports) {
		wanted[p] = true
	}
	held := map[string]map[hostPort]bool{} // by service
	for _, n := range failed {
		for _, u := range n.exclusive {
			for _, p := range u.exclusive.ports {
				if !wanted[p] {
					continue
				}
				if held[u.version.service] == nil {
					held[u.version.service] = map[hostPort]bool{}
				}
				held[u.version.service][p] = true
			}
		}
	}
	var owners []string
	for service, ports := range held {
		name := cmp.Or(req.serviceName(service), service)
		all := slices.SortedFunc(maps.Keys(ports), func(a, b hostPort) int { return cmp.Compare(a.number, b.number) })
		for _, p := range all[:min(len(all), maxNamedPorts)] {
			owners = append(owners, fmt.Sprintf("%s by service %s", p, name))
		}
		if more := len(all) - maxNamedPorts; more > 0 {
			owners = append(owners, fmt.Sprintf("%d more by service %s", more, name))
		}
	}
	text := PortTaken + nodes(len(failed))
	if len(owners) == 0 {
		return text
	}
	slices.Sort(owners)
	if more := len(owners) - maxNamedOwners; more > 0 {
		owners = append(owners[:maxNamedOwners], fmt.Sprintf("and %d more", more))
	}
	return text + ": " + strings.Join(owners, ", ")
}

// The message is stored with each waiting task, so it names only a few ports and services.
const maxNamedPorts, maxNamedOwners = 3, 10

// ingressPorts returns the ports of the routing mesh that lie in the dynamic range.
func ingressPorts(services map[string]publishedPorts) map[hostPort]bool {
	out := map[hostPort]bool{}
	for _, s := range services {
		for _, p := range s.ingress {
			if p.number >= limits.FirstDynamicPort && p.number <= limits.LastDynamicPort {
				out[p] = true
			}
		}
	}
	return out
}
