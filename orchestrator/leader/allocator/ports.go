package allocator

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// port is a port that the routing mesh publishes.
type port struct {
	protocol network.IPProtocol
	number   uint32
}

// setPorts replaces the published ports of a service.
func (al *allocations) setPorts(service string, want []port) {
	wanted := make(map[port]bool, len(want))
	for _, p := range want {
		wanted[p] = true
	}
	for _, p := range al.portsOf[service] {
		if i := slices.Index(al.ports[p], service); i >= 0 && !wanted[p] {
			if al.ports[p] = slices.Delete(al.ports[p], i, i+1); len(al.ports[p]) == 0 {
				delete(al.ports, p)
			}
			al.freed = true
		}
	}
	for _, p := range want {
		if !slices.Contains(al.ports[p], service) {
			al.ports[p] = append(al.ports[p], service)
		}
	}
	if al.portsOf[service] = want; len(want) == 0 {
		delete(al.portsOf, service)
	}
}

// takePort adds a port to those of a service, unless another one has it on the same addresses. A service keeps a port that it has.
func (al *allocations) takePort(v clusterState, s *store.Service, p port) error {
	if slices.Contains(al.ports[p], s.ID) {
		return nil
	}
	for _, id := range al.ports[p] {
		if other := v.Service(id); other == nil || !publish.Apart(s.Active().Labels, other.Active().Labels, p.number) {
			return fmt.Errorf("port %d/%s is already published by service %s", p.number, p.protocol, id)
		}
	}
	al.ports[p] = append(al.ports[p], s.ID)
	al.portsOf[s.ID] = append(al.portsOf[s.ID], p)
	return nil
}

// portCount counts how many tasks have a port on their nodes.
type portCount struct {
	count map[port]int
	of    map[string][]port
}

// set replaces the ports of a task, and reports whether one was released.
func (c portCount) set(task string, want []port) (freed bool) {
	for _, p := range c.of[task] {
		if c.count[p]--; c.count[p] == 0 {
			delete(c.count, p)
			freed = true
		}
	}
	for _, p := range want {
		c.count[p]++
	}
	if c.of[task] = want; len(want) == 0 {
		delete(c.of, task)
	}
	return freed
}

// setHostPorts replaces the ports that a task has on its node.
func (al *allocations) setHostPorts(t *store.Task, want []port) {
	ports := al.taskPorts
	if t.Attached() {
		ports = al.attachmentPorts
	}
	if ports.set(t.ID, want) {
		al.freed = true
	}
}

// dynamicHostPorts returns the ports of a task on its node that lie in the range for
// published ports.
func dynamicHostPorts(t *store.Task) []port {
	var out []port
	for _, p := range t.Status.PortStatus.Ports {
		if p.PublishedPort >= limits.FirstDynamicPort && p.PublishedPort <= limits.LastDynamicPort {
			out = append(out, port{cmp.Or(p.Protocol, network.TCP), p.PublishedPort})
		}
	}
	return out
}

// freePort returns a port that no service publishes, and that is not granted to another stack. It avoids the ports of attached
// containers, unless there is no other.
func (al *allocations) freePort(protocol network.IPProtocol, granted func(network.IPProtocol, uint32) bool) (uint32, error) {
	for _, avoid := range []map[port]int{al.attachmentPorts.count, nil} {
		for range limits.LastDynamicPort - limits.FirstDynamicPort + 1 {
			p := port{protocol, al.nextPort}
			if al.nextPort++; al.nextPort > limits.LastDynamicPort {
				al.nextPort = limits.FirstDynamicPort
			}
			if _, taken := al.ports[p]; !taken && al.taskPorts.count[p] == 0 && avoid[p] == 0 && !granted(protocol, p.number) {
				return p.number, nil
			}
		}
	}
	return 0, fmt.Errorf("no free port between %d and %d for %s", limits.FirstDynamicPort, limits.LastDynamicPort, protocol)
}
