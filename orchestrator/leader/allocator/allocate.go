package allocator

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// clusterState is the part of the store that allocations depend on.
type clusterState interface {
	Network(id string) *store.Network
	NetworkByName(name string) *store.Network
	Ingress() *store.Network
	Service(id string) *store.Service
	Task(id string) *store.Task
	Node(id string) *store.Node
	Stacks() []*store.Stack
}

// taskNetworks holds the networks of a task template.
type taskNetworks struct {
	overlays []*store.Network
	// nodeLocal is set if the task uses a network of its node: host, none, bridge, or a
	// node-local network of the swarm.
	nodeLocal bool
}

func resolve(v clusterState, configs []swarm.NetworkAttachmentConfig) (taskNetworks, error) {
	var out taskNetworks
	for _, c := range configs {
		n := v.Network(c.Target)
		if n == nil {
			n = v.NetworkByName(c.Target)
		}
		switch {
		case n == nil && isBuiltinNetwork(c.Target):
			out.nodeLocal = true
		case n != nil && n.NodeLocal():
			out.nodeLocal = true
		case n == nil:
			return out, fmt.Errorf("network %s not found", c.Target)
		case n.Error != "":
			return out, fmt.Errorf("network %s: %s", n.Spec.Name, n.Error)
		case !n.Ready:
			return out, fmt.Errorf("network %s has no subnet yet", n.Spec.Name)
		case !slices.Contains(out.overlays, n):
			out.overlays = append(out.overlays, n)
		}
	}
	return out, nil
}

func isBuiltinNetwork(name string) bool { return name == "host" || name == "none" || name == "bridge" }

// allocateService returns the service with an endpoint that matches its spec, or nil if
// nothing changes.
func (al *allocations) allocateService(v clusterState, s *store.Service) (*store.Service, error) {
	spec := swarm.EndpointSpec{}
	if s.Active().EndpointSpec != nil {
		spec = *s.Active().EndpointSpec
	}
	spec.Mode = cmp.Or(spec.Mode, swarm.ResolutionModeVIP)
	addrsBefore, portsBefore := slices.Clone(al.claims[s.ID]), al.portsOf[s.ID]
	ports, err := al.allocatePorts(v, s, spec)
	var vips []swarm.EndpointVirtualIP
	if err == nil {
		vips, err = al.allocateVIPs(v, s, spec.Mode, slices.ContainsFunc(ports, isIngressPort))
	}
	if err != nil {
		al.restore(s.ID, addrsBefore)
		al.setPorts(s.ID, portsBefore)
		return nil, err
	}
	endpoint := swarm.Endpoint{Spec: spec, Ports: ports, VirtualIPs: vips}
	// Do not write to a new service that needs no addresses and ports, because each write
	// causes an event for clients.
	idle := len(ports)+len(vips) == 0 && reflect.DeepEqual(s.Endpoint, swarm.Endpoint{})
	if idle || reflect.DeepEqual(endpoint, s.Endpoint) {
		return nil, nil
	}
	next := *s
	next.Endpoint = endpoint
	return &next, nil
}

func isIngressPort(p swarm.PortConfig) bool { return p.PublishMode != swarm.PortConfigPublishModeHost }

// allocatePorts allocates the ports that the spec leaves open and checks the others.
func (al *allocations) allocatePorts(v clusterState, s *store.Service, spec swarm.EndpointSpec) ([]swarm.PortConfig, error) {
	var out []swarm.PortConfig
	before := al.portsOf[s.ID]
	al.undo = append(al.undo, func() { al.setPorts(s.ID, before) })
	al.portsOf[s.ID] = slices.Clone(before)
	previous := slices.Clone(s.Endpoint.Ports)
	for _, p := range spec.Ports {
		p.Protocol = cmp.Or(p.Protocol, network.TCP)
		p.PublishMode = cmp.Or(p.PublishMode, swarm.PortConfigPublishModeIngress)
		if !isIngressPort(p) {
			out = append(out, p)
			continue
		}
		if p.PublishedPort == 0 {
			p.PublishedPort = previousPort(&previous, p)
		}
		var err error
		if p.PublishedPort == 0 {
			if p.PublishedPort, err = al.freePort(p.Protocol, store.GrantedToOthers(v.Stacks(), s.Stack())); err != nil {
				return nil, err
			}
		}
		if err := al.takePort(v, s, port{p.Protocol, p.PublishedPort}); err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// previousPort returns the port that was allocated before for a port that the spec leaves
// open, or zero if there was none.
func previousPort(previous *[]swarm.PortConfig, p swarm.PortConfig) uint32 {
	for i, h := range *previous {
		if h.Name == p.Name && h.Protocol == p.Protocol && h.TargetPort == p.TargetPort && isIngressPort(h) &&
			h.PublishedPort >= limits.FirstDynamicPort && h.PublishedPort <= limits.LastDynamicPort {
			*previous = slices.Delete(*previous, i, i+1)
			return h.PublishedPort
		}
	}
	return 0
}

// allocateVIPs keeps the virtual addresses on networks that the service still uses and
// allocates missing ones.
func (al *allocations) allocateVIPs(v clusterState, s *store.Service, mode swarm.ResolutionMode, published bool) ([]swarm.EndpointVirtualIP, error) {
	used, err := resolve(v, s.Active().TaskTemplate.Networks)
	if err != nil || mode != swarm.ResolutionModeVIP {
		return nil, err
	}
	networks := used.overlays
	if mesh := v.Ingress(); published && mesh != nil && mesh.Ready && !slices.Contains(networks, mesh) {
		networks = append([]*store.Network{mesh}, networks...)
	}
	wanted, err := assignVIPs(v, s.Active().Labels, used.overlays)
	if err != nil {
		return nil, err
	}
	var out []swarm.EndpointVirtualIP
	for _, n := range networks {
		addrs, err := al.allocateVIPsOn(v, s, n, wanted[n.ID])
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			out = append(out, swarm.EndpointVirtualIP{NetworkID: n.ID, Addr: a})
		}
	}
	return out, nil
}

// allocateVIPsOn returns the virtual addresses of a service on a network, one for each IP
// version of the network. It prefers the requested address, then the current one, then a
// free one.
func (al *allocations) allocateVIPsOn(v clusterState, s *store.Service, n *store.Network, wanted []netip.Addr) ([]netip.Prefix, error) {
	var has []netip.Prefix
	for _, e := range s.Endpoint.VirtualIPs {
		if e.NetworkID == n.ID {
			has = append(has, e.Addr)
		}
	}
	if len(wanted) == 0 && len(has) > 0 {
		return has, nil
	}
	var out []netip.Prefix
	for _, is6 := range []bool{false, true} {
		family := func(a netip.Addr) bool { return a.Is6() == is6 }
		if i := slices.IndexFunc(wanted, family); i >= 0 {
			p, err := al.reserveAddr(v, s.ID, reservation{n.ID, wanted[i]})
			if err != nil {
				return nil, fmt.Errorf("label %s: %w", label.VIP, err)
			}
			out = append(out, p)
			continue
		}
		if i := slices.IndexFunc(has, func(p netip.Prefix) bool { return family(p.Addr()) }); i >= 0 {
			out = append(out, has[i])
			continue
		}
		p, ok, err := al.allocateAddr(s.ID, n.ID, is6)
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, p)
		}
	}
	return out, nil
}

// allocateTask returns the task with its addresses, ready to be scheduled. See inheritAddrs
// for lost.
func (al *allocations) allocateTask(v clusterState, t *store.Task, template *swarm.TaskSpec, now time.Time) (next, lost *store.Task, err error) {
	used, err := resolve(v, template.Networks)
	if err != nil {
		return nil, nil, err
	}
	networks := used.overlays
	if s := v.Service(t.ServiceID); !used.nodeLocal || len(networks) > 0 || s != nil && protocol.UsesIngress(s.Active().EndpointSpec) {
		mesh := v.Ingress()
		if mesh == nil || !mesh.Ready {
			return nil, nil, fmt.Errorf("service needs ingress network, but no ingress network is present: it carries the default route of every task; create one with \"docker network create --driver overlay --ingress NAME\"")
		}
		networks = slices.DeleteFunc(networks, func(n *store.Network) bool { return n == mesh })
		networks = append([]*store.Network{mesh}, networks...)
	}
	steps := len(al.undo)
	if tasklife.In(t, tasklife.Standby) {
		networks = nil
	} else if lost, err = al.inheritAddrs(v, t); err != nil {
		return nil, nil, err
	}
	inherited := slices.Clone(al.claims[t.ID])
	out := *t
	out.NetworksAttachments = nil
	for _, n := range networks {
		addrs, err := al.allocateAddrsOn(t.ID, n, inherited)
		if err != nil {
			al.rollbackTo(steps) // a task gets all of its addresses or none
			return nil, nil, err
		}
		a := swarm.NetworkAttachment{Addresses: addrs}
		a.Network.ID = n.ID
		out.NetworksAttachments = append(out.NetworksAttachments, a)
	}
	out.Status = swarm.TaskStatus{Timestamp: now, State: swarm.TaskStatePending, Message: "pending task scheduling"}
	return &out, lost, nil
}

// allocateAddrsOn returns the addresses of a task on a network, one for each IP version. It
// prefers inherited addresses to free ones.
func (al *allocations) allocateAddrsOn(task string, n *store.Network, inherited []reservation) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, is6 := range []bool{false, true} {
		i := slices.IndexFunc(inherited, func(c reservation) bool { return c.network == n.ID && c.addr.Is6() == is6 })
		if i >= 0 {
			if s := al.subnet(inherited[i]); s != nil {
				out = append(out, netip.PrefixFrom(inherited[i].addr, s.Prefix().Bits()))
				continue
			}
		}
		p, ok, err := al.allocateAddr(task, n.ID, is6)
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, p)
		}
	}
	return out, nil
}
