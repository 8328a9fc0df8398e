package plan

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// zoneNames holds a network's names and what each service contributes to them.
//
// A service in mode vip resolves to its virtual IP even while no task serves, so that a client that resolves
// early can connect later. Services' names have precedence over tasks', since a task's hostname may be the name
// of its service.
type zoneNames struct {
	zone   dns.Zone
	shares map[string]*share // by service ID
	// users counts the shares that have a task's name. Nearly all names have one.
	users map[string]int
	// sizes counts the shares of each stack. stacks caches the zones of stacks that have a task on this node.
	sizes  map[string]int
	stacks map[string]dns.Zone
}

// share is what one service and its tasks contribute to a network's names.
type share struct {
	service protocol.Service
	tasks   []protocol.Endpoint
	// names belong to the service. own lists the names of its tasks, sorted.
	names map[string]dns.Name
	own   []taskName
}

type taskName struct {
	name  string
	is    dns.Name
	held  bool // whether one of the tasks may use the name
	tasks []protocol.Endpoint
}

func newZoneNames(network string) *zoneNames {
	return &zoneNames{
		zone:   dns.Zone{Network: strings.ToLower(network)},
		shares: map[string]*share{}, users: map[string]int{}, sizes: map[string]int{}, stacks: map[string]dns.Zone{},
	}
}

// update rebuilds the shares that changed or have a task on a changed node, and then the zone.
func (z *zoneNames) update(n protocol.Network, nodes map[string]node, changed map[string]bool) {
	tasks := make(map[string][]protocol.Endpoint, len(n.Services))
	for _, e := range n.Endpoints {
		tasks[e.ServiceID] = append(tasks[e.ServiceID], e)
	}
	services := make(map[string]protocol.Service, len(n.Services))
	for _, s := range n.Services {
		services[s.ID] = s
	}
	for id := range tasks {
		if _, ok := services[id]; !ok {
			services[id] = protocol.Service{ID: id} // the service was removed before its tasks
		}
	}
	for id, s := range z.shares {
		if _, ok := services[id]; !ok {
			z.uncount(s)
			delete(z.shares, id)
		}
	}
	for id, s := range services {
		old := z.shares[id]
		if old != nil && sameShare(old, s, tasks[id]) && !concerns(protocol.Network{Endpoints: tasks[id]}, changed) {
			continue
		}
		if old != nil {
			z.uncount(old)
		}
		z.shares[id] = newShare(s, tasks[id], nodes)
		z.sizes[z.shares[id].stack()]++
		delete(z.stacks, z.shares[id].stack())
		for _, own := range z.shares[id].own {
			z.users[own.name]++
		}
	}
	z.assemble(n, nodes)
}

// uncount removes a share from the counts.
func (z *zoneNames) uncount(s *share) {
	z.sizes[s.stack()]--
	delete(z.stacks, s.stack())
	for _, own := range s.own {
		if z.users[own.name]--; z.users[own.name] == 0 {
			delete(z.users, own.name)
		}
	}
}

// sameShare compares by value. It is fast, since most lists are shared.
func sameShare(s *share, service protocol.Service, tasks []protocol.Endpoint) bool {
	return slices.EqualFunc(s.tasks, tasks, sameEndpoint) && reflect.DeepEqual(s.service, service)
}

// sameEndpoint runs for each task at each change, too often for reflection. A test checks that it compares every field.
func sameEndpoint(a, b protocol.Endpoint) bool {
	return a.TaskID == b.TaskID && a.ServiceID == b.ServiceID && a.State == b.State && a.NodeID == b.NodeID && a.Slot == b.Slot &&
		a.Name == b.Name && a.Hostname == b.Hostname && a.HostnameClaimed == b.HostnameClaimed && a.Egress == b.Egress &&
		a.ContainerID == b.ContainerID && a.Finishing == b.Finishing &&
		slices.Equal(a.Exposed, b.Exposed) && slices.Equal(a.Aliases, b.Aliases) && slices.Equal(a.Addrs, b.Addrs) && a.Workload.Equal(b.Workload)
}

func newShare(s protocol.Service, tasks []protocol.Endpoint, nodes map[string]node) *share {
	b := zoneBuilder{names: map[string]dns.Name{}, nodes: nodes}
	b.service(s, tasks)
	out := &share{service: s, tasks: tasks, names: b.names}
	own := map[string][]protocol.Endpoint{}
	for _, e := range tasks {
		if e.ServiceID == "" && e.State != protocol.EndpointServing {
			continue // a user's container has no names unless it runs
		}
		for _, name := range append([]string{e.Name, e.Hostname, containerPrefix(e.ContainerID)}, e.Aliases...) {
			if name = strings.ToLower(name); name != "" {
				own[name] = append(own[name], e)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		is, held := b.ofTasks(name, own[name])
		out.own = append(out.own, taskName{name, is, held, own[name]})
	}
	return out
}

// assemble builds a new zone from all shares.
func (z *zoneNames) assemble(n protocol.Network, nodes map[string]node) {
	names := z.join(slices.Sorted(maps.Keys(z.shares)), nodes, len(z.zone.Names)+16)
	z.zone = dns.Zone{Names: names, Reverse: reverse(n, len(z.zone.Reverse)), Network: z.zone.Network}
}

// join returns the names of the shares with these service IDs, in this order.
func (z *zoneNames) join(ids []string, nodes map[string]node, size int) map[string]dns.Name {
	b := zoneBuilder{names: make(map[string]dns.Name, size), nodes: nodes}
	for _, id := range ids {
		for name, is := range z.shares[id].names {
			was, known := b.names[name]
			if !known {
				b.names[name] = is
				continue
			}
			b.names[name] = clipped(was) // its lists belong to the share
			b.add(name, is)
		}
	}
	shared := map[string][]protocol.Endpoint{}
	for _, id := range ids {
		for _, own := range z.shares[id].own {
			if z.users[own.name] > 1 {
				shared[own.name] = append(shared[own.name], own.tasks...)
			} else if own.held {
				b.addOwn(own.name, own.is)
			}
		}
	}
	for name, tasks := range shared {
		if is, held := b.ofTasks(name, tasks); held {
			b.addOwn(name, is)
		}
	}
	return b.names
}

// addOwn adds a name of tasks. A service's name has precedence, unless only that one is a fallback.
func (b *zoneBuilder) addOwn(name string, is dns.Name) {
	if was, known := b.names[name]; !known || was.Fallback && !is.Fallback {
		b.names[name] = is
	}
}

// reverse returns the names of all addresses of a network.
func reverse(n protocol.Network, size int) map[netip.Addr]string {
	out := make(map[netip.Addr]string, size)
	for _, e := range n.Endpoints {
		for _, a := range e.Addrs {
			if e.Name == "" { // a container that is being created
				continue
			}
			out[a] = e.Name + "." + n.Name
		}
	}
	for _, svc := range n.Services {
		for _, vip := range svc.VIPs {
			out[vip] = svc.Name + "." + n.Name
		}
	}
	return out
}
