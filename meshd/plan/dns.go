package plan

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/wellknown"
)

const (
	// ResolverPort is the port of the node's own resolver on its mesh network address. Port 53 is left to
	// other programs on the machine, some of which bind it on all addresses.
	ResolverPort = 7953
)

func assembleDNS(in Input, nodes map[string]node, parts map[string]*part) dns.State {
	s := dns.State{
		Zones:           map[string]dns.Zone{},
		Clients:         map[netip.Addr]dns.Client{},
		Upstreams:       in.Upstreams,
		UpstreamOptions: in.UpstreamOptions,
	}
	ingress := ""
	for _, n := range in.Networks {
		for _, sub := range n.Subnets {
			s.Ours = append(s.Ours, sub.Prefix)
		}
		if n.Ingress {
			ingress = n.ID
			for _, sub := range n.Subnets {
				s.Listen = append(s.Listen, netip.AddrPortFrom(sub.Gateway, ResolverPort))
			}
			continue
		}
		s.Zones[n.ID] = parts[n.ID].names.zone
	}
	for _, a := range in.Tasks {
		addClient(s.Clients, a, ingress, dns.Client{
			Own: ownZones(s.Zones, a, nodes, parts), Decline: a.Beside || asksInside(a, s.Ours), Isolated: isolated(a, in.Networks),
			Inside: byOwnRoutes(a, in, ingress),
		})
	}
	return s
}

// containerPrefix returns the short form of a container's ID, which is the container's default hostname in
// Docker. It is empty if the ID is not known.
func containerPrefix(id string) string {
	return id[:min(len(id), 12)]
}

// isolated reports whether a task has no route out of its networks. That is so if it is on an internal network,
// and on no other network of the cluster or the engine except the mesh network. The same holds for
// its packets that leave by the mesh network; see overlay.State.Isolated.
func isolated(a protocol.Assignment, networks []protocol.Network) bool {
	internal := false
	if a.HasGateway || a.OnBridge() {
		return false
	}
	for _, at := range a.Task.NetworksAttachments {
		i := slices.IndexFunc(networks, func(n protocol.Network) bool { return n.ID == at.Network.ID })
		switch {
		case i < 0 || networks[i].Ingress:
		case !networks[i].Internal:
			return false
		default:
			internal = true
		}
	}
	return internal
}

// addClient registers a task as a client of the resolver, by its addresses on the mesh network. It sees the
// names of its networks.
func addClient(clients map[netip.Addr]dns.Client, a protocol.Assignment, ingress string, c dns.Client) {
	c.Names = map[string][]netip.Addr{}
	var from, own []netip.Addr
	for _, at := range a.Task.NetworksAttachments {
		for _, p := range at.Addresses {
			if at.Network.ID == ingress {
				from = append(from, p.Addr())
			} else {
				own = append(own, p.Addr())
			}
		}
		if at.Network.ID != ingress {
			c.Zones = append(c.Zones, at.Network.ID)
		}
	}
	if len(own) == 0 {
		own = from
	}
	c.Names[strings.ToLower(ContainerName(a))] = own
	if spec := a.Task.Spec.ContainerSpec; spec != nil {
		c.Upstreams = nameservers(spec.DNSConfig)
		// A hostname with placeholders is among the network's names, with its values.
		if name := strings.ToLower(spec.Hostname); name != "" && !strings.Contains(name, "{{") {
			c.Names[name] = own
		}
		if a.Service.Labels[label.Primary] == "" { // replicas follow that name
			addOwnAliases(c.Names, a)
		}
	}
	for _, addr := range from {
		clients[addr] = c
	}
}

// addOwnAliases lets the replica of a Compose project find itself under the names of its service. Programs bind to those, which fails
// with a virtual IP.
func addOwnAliases(names map[string][]netip.Addr, a protocol.Assignment) {
	c := a.Task.Spec.ContainerSpec
	if !label.InProject(c) || c.Labels[label.OneOff]+c.Labels[label.PreStart] != "" || a.Endpoint != nil && a.Endpoint.Mode == swarm.ResolutionModeDNSRR {
		return
	}
	for _, n := range a.Task.Spec.Networks {
		i := slices.IndexFunc(a.Task.NetworksAttachments, func(at swarm.NetworkAttachment) bool { return at.Network.ID == n.Target })
		for _, alias := range n.Aliases {
			if alias = strings.ToLower(alias); i >= 0 && names[alias] == nil {
				for _, p := range a.Task.NetworksAttachments[i].Addresses {
					names[alias] = append(names[alias], p.Addr())
				}
			}
		}
	}
}

// asksInside reports whether a task has a name server that only its container can reach: on loopback, or on a network of the cluster. The
// engine's DNS server queries it from there.
func asksInside(a protocol.Assignment, ours []netip.Prefix) bool {
	spec := a.Task.Spec.ContainerSpec
	return spec != nil && slices.ContainsFunc(nameservers(spec.DNSConfig), func(server netip.AddrPort) bool {
		return server.Addr().IsLoopback() || slices.ContainsFunc(ours, func(p netip.Prefix) bool { return p.Contains(server.Addr()) })
	})
}

// byOwnRoutes returns the name servers of a task that are asked from its network namespace, as under Docker. It may have a VPN. The node
// asks those that the task may not reach: at its own addresses, which its firewall may close to containers, those of an IP version that
// the task cannot have, and all if network policy limits the task's connections.
func byOwnRoutes(a protocol.Assignment, in Input, ingress string) []netip.AddrPort {
	spec := a.Task.Spec.ContainerSpec
	if spec == nil || spec.DNSConfig == nil || limitsEgress(a, in.Networks) {
		return nil
	}
	hasIPv6 := slices.ContainsFunc(a.Task.NetworksAttachments, func(at swarm.NetworkAttachment) bool {
		return at.Network.ID == ingress && slices.ContainsFunc(at.Addresses, func(p netip.Prefix) bool { return p.Addr().Is6() })
	}) || managesNetwork(spec)
	return slices.DeleteFunc(nameservers(spec.DNSConfig), func(server netip.AddrPort) bool {
		has := func(i Interface) bool { return slices.Contains(i.Addrs, server.Addr()) }
		return server.Addr().Is6() && !hasIPv6 || slices.ContainsFunc(in.Interfaces, has) || slices.ContainsFunc(in.Floating, has)
	})
}

func limitsEgress(a protocol.Assignment, networks []protocol.Network) bool {
	limited := func(s protocol.Service) bool { return s.ID == a.Task.ServiceID && s.Policy.To.Closed }
	own := func(e protocol.Endpoint) bool {
		return e.TaskID == a.Task.ID && e.Workload != nil && e.Workload.Policy.To.Closed
	}
	return slices.ContainsFunc(networks, func(n protocol.Network) bool {
		return slices.ContainsFunc(n.Services, limited) || slices.ContainsFunc(n.Endpoints, own)
	})
}

// maxNameservers is the number of a task's name servers that are used. Docker uses three. Each cached answer is
// stored with the list of servers that it may come from.
const maxNameservers = 16

// nameservers returns the upstreams that a task's own configuration lists.
func nameservers(c *swarm.DNSConfig) []netip.AddrPort {
	if c == nil {
		return nil
	}
	var out []netip.AddrPort
	for _, a := range c.Nameservers {
		if a.IsValid() && len(out) < maxNameservers {
			out = append(out, netip.AddrPortFrom(a, wellknown.DNSPort))
		}
	}
	return out
}

// ContainerName returns Swarm's name for a task's container: service.slot.task, or service.node.task for a
// global service. A container that does not belong to a task keeps its own name.
func ContainerName(a protocol.Assignment) string {
	if a.Task.Spec.NetworkAttachmentSpec != nil {
		return a.Task.Name
	}
	slot := a.Task.NodeID
	if a.Task.Slot != 0 {
		slot = strconv.Itoa(a.Task.Slot)
	}
	return a.ServiceName + "." + slot + "." + a.Task.ID
}

// managesNetwork reports whether a container may change its own addresses, routes and firewall.
func managesNetwork(spec *swarm.ContainerSpec) bool {
	netAdmin := func(name string) bool { return name == "ALL" || strings.HasSuffix(name, "NET_ADMIN") }
	privileged := spec.Labels[label.Privileged]
	return slices.ContainsFunc(spec.CapabilityAdd, netAdmin) || privileged != "" && !label.IsOff(privileged)
}
