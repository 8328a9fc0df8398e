// Package plan computes the desired state of a node's data plane from the cluster's state.
//
// [Compile] is a pure function. Its [Input] includes the state of the networks, this node's tasks and the liveness of nodes. Its [Output]
// has the desired state of the overlay, DNS, the load balancer, network policy and the HTTP proxy. All of these come from the same input,
// so a DNS name, a virtual IP and a route never disagree.
//
// A [Compiler] returns the same result, but caches it for each network. Package dataplane applies the result.
package plan

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/lookups"
	"github.com/meshd/meshd/overlay/vpn"
)

// Input is everything that a node's data plane depends on.
type Input struct {
	// Self is this node's ID. SelfAddr is its underlay address.
	Self     string
	SelfAddr netip.Addr
	// DataPathPort is the UDP port of the cluster's tunnels.
	DataPathPort uint16
	GossipPort   uint16
	Encryption   protocol.Encryption
	Nodes        []protocol.Node
	// Dead contains the IDs of nodes that are unreachable, whatever the managers report. Names and load balancers
	// leave them out. Their routes stay, since connections may survive a short outage.
	Dead map[string]bool
	// Doubted contains the nodes that do not respond, perhaps through a fault of this one. Load balancers use them as a last resort.
	Doubted  map[string]bool
	Networks []protocol.Network
	Settings protocol.Settings
	// Tasks are assigned to this node.
	Tasks []protocol.Assignment
	// Exposed are the TCP ports that their images name, by task ID.
	Exposed map[string][]uint16
	// Forwards are those of earlier outputs that the node's HTTP proxy may still use.
	Forwards map[string]uint16
	// Interfaces have the addresses that published ports listen on.
	Interfaces []Interface
	// Floating has the floating addresses that they also listen on, whether this node holds them or not.
	Floating []Interface
	// Holders has the ID of the node that holds each floating address, if that is known.
	Holders map[netip.Addr]string
	// PublishOn lists the addresses that published ports listen on if their service does not choose any; see
	// CheckAddresses. If it is empty, they listen on all addresses.
	PublishOn string
	// Gates are those of the host's firewall if its kernel cannot ask that about published ports. Ports that they block are left out.
	Gates []overlay.Gate
	// TrialPort is the TCP port of a self-test that runs now, or zero. It passes the firewall, since it only sends a random word.
	TrialPort uint16
	// HTTP and HTTPS are the listen addresses of the HTTP proxy.
	HTTP, HTTPS []string
	// Upstreams are the node's own resolvers.
	Upstreams []netip.AddrPort
	// UpstreamOptions configures queries to Upstreams.
	UpstreamOptions dns.UpstreamOptions
	// VPN has the devices that have not expired. Aliases are those of the last output.
	VPN     protocol.VPN
	Aliases map[string]netip.Addr
	// Enforcing asks for Output.Policy even if the networks have no policy, since containers that they no longer list may have one.
	Enforcing bool
}

// Output is the desired state of each part of the data plane.
type Output struct {
	Overlay   overlay.State
	DNS       dns.State
	IPVS      ipvs.State
	Policy    policy.State
	Holds     []Hold
	Primaries []Primary
	// Web are the services that the node's HTTP proxy serves by host name. Forwards are the ports by which it reaches their tasks.
	Web      []routing.Service
	Forwards map[string]uint16
	// Callees and Callers are the ends of the calls that pass the proxy.
	Callees []routing.Callee
	Callers []routing.Caller
	// ACME is the authority for their certificates, and Proxies are the networks of proxies in front of the nodes.
	ACME    routing.ACME
	Proxies []netip.Prefix
	// ClosedByDefault is that of routing.State.
	ClosedByDefault bool
	// SecretsChanged changes when a secret gets other data.
	SecretsChanged string
	// Lookups are the tasks whose lookups of outside names the node remembers.
	Lookups []lookups.Task
	// Gateway is zero unless devices enter at this node. Aliases are the addresses that they call, by a lasting name of their target.
	Gateway vpn.State
	Aliases map[string]netip.Addr
}

// Compile returns the desired state for an input. It is deterministic.
func Compile(in Input) Output { return new(Compiler).Compile(in) }

// assemble combines the parts of all networks with the state that depends on more than one network.
func assemble(in Input, nodes map[string]node, parts map[string]*part) Output {
	out := Output{
		Overlay: assembleOverlay(in, nodes, parts),
		DNS:     assembleDNS(in, nodes, parts),
		IPVS:    assembleIPVS(in, nodes, parts),
	}
	if in.Settings.ClosedByDefault {
		out.Overlay.ObeysFirewall, out.Overlay.ExemptPorts = true, exemptPorts(in)
		out.IPVS.Services = withoutBlocked(out.IPVS.Services, in.Gates, out.Overlay.ExemptPorts)
	}
	out.ClosedByDefault = in.Settings.ClosedByDefault
	out.Lookups = assembleLookups(in, out.DNS)
	for _, n := range in.Networks {
		out.Holds = append(out.Holds, parts[n.ID].holds...)
		out.Primaries = append(out.Primaries, parts[n.ID].primaries...)
		if all := parts[n.ID].served; len(all) > 0 {
			var balanced []ipvs.Service
			account := in.Settings.ACME
			out.ACME = routing.ACME{Directory: account.Directory, Email: account.Email, Roots: []byte(account.Roots), Binding: account.Binding}
			out.Proxies, _ = route.ParseNetworks(in.Settings.Proxies) // managers have checked them
			out.SecretsChanged = in.Settings.SecretsChanged
			out.Forwards = assignForwards(all, in.Forwards)
			out.Web, balanced = assembleWeb(all, out.Forwards, n.VNI, gateway4(n))
			out.IPVS.Services = append(out.IPVS.Services, balanced...)
			out.IPVS.Targets = append(slices.Clip(out.IPVS.Targets), httpTargets(in, n)...)
		}
	}
	return out
}

// assembleOverlay leaves out nodes that are down if another node has their data address, with their keys and
// endpoints. The overlay identifies nodes by address, so each of the two could decrypt traffic for the other's
// containers, and send under their addresses. Managers accept the address of a node that is down, since the machine may
// have been reinstalled. If both are down, it is unknown which of them has the address.
func assembleOverlay(in Input, nodes map[string]node, parts map[string]*part) overlay.State {
	s := overlay.State{
		ID: in.Self, Local: in.SelfAddr, VXLANPort: in.DataPathPort, GossipPort: in.GossipPort, ResolverPort: ResolverPort,
		KeyEpoch: in.Encryption.Epoch, Peers: peers(in, nodes),
	}
	for _, a := range in.Tasks {
		if a.HasGateway {
			s.WaysOut = append(s.WaysOut, a.Task.ID)
		}
		if isolated(a, in.Networks) {
			s.Isolated = append(s.Isolated, a.Task.ID)
		}
	}
	for _, n := range in.Networks {
		network := overlay.Network{ID: n.ID, Name: n.Name, VNI: n.VNI, Mesh: n.Ingress, Internal: n.Internal, Multicast: protocol.HasMulticast(n.Options)}
		network.MTU, _ = strconv.Atoi(n.Options[protocol.OptionMTU]) // validated when the network was created
		if n.Ingress {
			// Packets may have the address of an outside client as their source, which does not identify the sending node.
			network.Transport = overlay.TransportVXLAN
			s.Exits = assembleEgress(in, nodes, parts[n.ID])
		}
		if n.Encrypted {
			network.Transport = overlay.TransportWireGuard
		}
		for _, sub := range n.Subnets {
			network.Subnets = append(network.Subnets, sub.Prefix)
			network.Gateways = append(network.Gateways, sub.Gateway)
		}
		network.Ranges = parts[n.ID].overlayRanges()
		s.Networks = append(s.Networks, network)
		s.Endpoints = append(s.Endpoints, parts[n.ID].endpoints...)
	}
	return s
}

// remoteEndpoints returns a network's endpoints on other nodes.
func remoteEndpoints(n protocol.Network, nodes map[string]node, self string) []overlay.Endpoint {
	addrs := make(map[string]netip.Addr, len(nodes))
	for id, node := range nodes {
		if node.state != nodeReplaced {
			addrs[id] = node.DataAddr
		}
	}
	var out []overlay.Endpoint
	for _, e := range n.Endpoints {
		node := addrs[e.NodeID]
		if e.NodeID == self || !node.IsValid() {
			continue
		}
		for _, a := range e.Addrs {
			out = append(out, overlay.Endpoint{VNI: n.VNI, Addr: a, Node: node})
		}
	}
	return out
}

func assembleIPVS(in Input, nodes map[string]node, parts map[string]*part) ipvs.State {
	s := ipvs.State{NodeAddrs: nodeAddrs(in.local().Interfaces), TunnelAddr: in.SelfAddr, Clients: clients(in)}
	for _, n := range in.Networks {
		if n.Ingress {
			s.MeshVNI, s.MeshAddr, s.Targets = n.VNI, gateway4(n), parts[n.ID].targets
			s.Services = append(s.Services, oncePerKey(append(hostModeServices(in, n, nodes), parts[n.ID].services...))...)
			continue
		}
		s.Services = append(s.Services, parts[n.ID].services...)
		for _, subnet := range n.Subnets {
			s.Subnets = append(s.Subnets, subnet.Prefix)
		}
	}
	return s
}

// gateway4 returns the IPv4 gateway of a network, which is an address of each node on it.
func gateway4(n protocol.Network) netip.Addr {
	for _, sub := range n.Subnets {
		if sub.Gateway.Is4() {
			return sub.Gateway
		}
	}
	return netip.Addr{}
}

// loadBalanced returns the load-balanced services of a network: virtual IPs, or published ports on the mesh network.
func loadBalanced(in local, n protocol.Network, nodes map[string]node) (out []ipvs.Service, holds []Hold) {
	backends := backendsByService(n, nodes, in.Self)
	room := maxHashSlots
	for _, svc := range n.Services {
		if n.Ingress {
			first := len(out)
			for _, p := range ingressPorts(svc.Ports) {
				s := ipvs.Service{Key: ipvs.Key{VNI: n.VNI}, Name: svc.Name, Backends: backends[svc.ID], Hold: holdsPorts(n, svc, in.Self)}
				ports := applyBalance(withoutIPv6(published(in, s, p, svc.Labels), n), svc.Labels)
				out, holds = append(out, ports...), append(holds, holdsOf(ports, svc, p.TargetPort)...)
			}
			room = hashSessions(out[first:], room)
			continue
		}
		for _, vip := range svc.VIPs {
			out = append(out, applyBalance([]ipvs.Service{{
				Key: ipvs.Key{VNI: n.VNI, VIP: vip}, Name: svc.Name, Backends: family(backends[svc.ID], vip), Hold: svc.Wait > 0,
			}}, svc.Labels)...)
			holds = append(holds, holdsOf(out[len(out)-1:], svc, 0)...)
		}
	}
	return out, holds
}

// oncePerKey keeps the first of several published services with the same key. Managers refuse a port that is
// taken, but versions up to 0.7 could store the same port twice. The other services must still work.
func oncePerKey(services []ipvs.Service) []ipvs.Service {
	seen := make(map[ipvs.Key]bool, len(services))
	return slices.DeleteFunc(services, func(s ipvs.Service) bool {
		had := seen[s.Key]
		seen[s.Key] = true
		return had
	})
}

// backendsByService returns the backends of each service: serving endpoints on nodes that are up, and draining ones
// for their open connections. Endpoints on unreachable nodes also drain, so that their connections survive a false
// alarm.
func backendsByService(n protocol.Network, nodes map[string]node, self string) map[string][]ipvs.Backend {
	byService, isAway := weightsByService(n), awayIn(n, nodes)
	labels, sleeping, primaries := make(map[string]map[string]string, len(n.Services)), map[string]bool{}, primaryTasks(n)
	for _, s := range n.Services {
		labels[s.ID] = s.Labels
		if s.Sleeping {
			sleeping[s.ID] = true
		}
	}
	out := map[string][]ipvs.Backend{}
	for _, e := range n.Endpoints {
		on := nodes[e.NodeID]
		if e.State == protocol.EndpointStarting || on.lost(e) || primaries.excludes(e) {
			continue
		}
		w, away := byService[e.ServiceID].on(on), isAway(e)
		b := ipvs.Backend{Draining: e.State == protocol.EndpointDraining || away || w == 0 || sleeping[e.ServiceID], Away: away, Local: e.NodeID == self}
		b.Distant = distant(labels[e.ServiceID], nodes[self], on)
		if w > 1 { // a missing weight means one
			b.Weight = w
		}
		for _, b.Addr = range e.Addrs {
			out[e.ServiceID] = append(out[e.ServiceID], b)
		}
	}
	return out
}

// family returns the backends with the IP version of vip.
func family(backends []ipvs.Backend, vip netip.Addr) []ipvs.Backend {
	var out []ipvs.Backend
	for _, b := range backends {
		if b.Addr.Is4() == vip.Is4() {
			out = append(out, b)
		}
	}
	return out
}
