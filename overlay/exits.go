package overlay

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/rule"
)

// Exits says which containers reach the outside only through a certain node, their gateway. See DESIGN.md.
type Exits struct {
	// Local are such containers of this node. Remote are those of other nodes whose packets may leave here.
	Local, Remote []Exit
	// Direct are the addresses that they call like other containers do.
	Direct []netip.Addr
	// Unbound are the IDs of this node's tasks that are known to have no gateway. A container that had one, and is listed neither here
	// nor in Local, reaches nothing outside.
	Unbound []string
}

// Exit is the way out for one address of a container on the mesh network.
type Exit struct {
	TaskID string
	Addr   netip.Addr
	// Node is the underlay address of the other end: the gateway of a local container, or the node of a remote one. If it is unset,
	// connections are refused.
	Node netip.Addr
	// Source is the address that the gateway gives the packets. If it is unset, the gateway's routes choose one of its own.
	Source netip.Addr
}

// Routing tables. Each other gateway has one too, with the number of its mark.
const (
	// tableDiscard leads into the gateway device, which discards packets.
	tableDiscard = link.ExitTables
	// tableContainers leads to the containers. The route to a local one lasts as long as its interface, and so records that it has a gateway.
	tableContainers = rule.MarkGateway
)

// Priorities of routing rules. Those of DriverBridge lie before the last two.
const (
	priorityDiscard, priorityContainers, priorityGateways = 104, 105, 106
	priorityOwn, priorityReverse                          = 107, 108
	priorityErrors, priorityUnmarked                      = 120, 121
)

func containerRoute(a netip.Addr) exitRouteObject {
	return exitRouteObject{link.HopKey{Table: tableContainers, To: netip.PrefixFrom(a, a.BitLen())}}
}

func defaultExitRoute(table uint32, v6 bool) exitRouteObject {
	all := netip.IPv4Unspecified()
	if v6 {
		all = netip.IPv6Unspecified()
	}
	return exitRouteObject{link.HopKey{Table: table, To: netip.PrefixFrom(all, 0)}}
}

// formerExits has the tasks of earlier states' Exits.Local, and when such a state was last replaced. Managers may withdraw a task while
// the engine is starting its container, which then has no interface yet that could record its gateway.
type formerExits map[string]time.Time

// formerExitTime is longer than an engine takes to start a container.
const formerExitTime = time.Hour

func (f formerExits) add(e Exits, now time.Time) {
	maps.DeleteFunc(f, func(_ string, at time.Time) bool { return now.Sub(at) > formerExitTime })
	for _, id := range e.Unbound {
		delete(f, id)
	}
	for _, x := range e.Local {
		f[x.TaskID] = now
	}
}

// bind sets bound for the interfaces of containers that have or had a gateway.
func (e Exits) bind(ports []port, current objects, former formerExits) {
	for i, p := range ports {
		if !p.Mesh {
			continue
		}
		had := !former[p.TaskID].IsZero() || slices.ContainsFunc(p.Addrs, func(a netip.Prefix) bool {
			route, ok := current[containerRoute(a.Addr())].(link.Hop)
			return ok && route.Ifindex == p.ifindex
		})
		ports[i].bound = e.lists(p) || had && !slices.Contains(e.Unbound, p.TaskID)
	}
}

func (e Exits) lists(p port) bool {
	return slices.ContainsFunc(e.Local, func(x Exit) bool { return x.TaskID == p.TaskID })
}

func (e Exits) used() bool { return len(e.Local)+len(e.Remote) > 0 }

// exitPlan collects the objects for State.Exits.
type exitPlan struct {
	w      objects
	s      State
	host   hostInfo
	driver Driver
	rules  nft.Egress
	// hops are the routes to the peers that can be reached, by address.
	hops map[netip.Addr]link.Hop
}

// wantExits adds to the other objects of a driver.
func wantExits(w objects, s State, host hostInfo, driver Driver) objects {
	if len(s.gateways()) == 0 || !s.Exits.used() && !slices.ContainsFunc(host.ports, func(p port) bool { return p.bound }) {
		return w
	}
	x := exitPlan{w: w, s: s, host: host, driver: driver, hops: exitHops(s, host, driver), rules: nft.Egress{
		MAC: link.ExitMAC(), Subnets: s.mesh().Subnets, Direct: s.Exits.Direct,
		Local: map[netip.Addr]uint32{}, Remote: map[netip.Addr]uint32{}, Sources: map[netip.Addr]netip.Addr{},
	}}
	for _, subnet := range s.mesh().Subnets {
		x.addSubnet(subnet.Masked())
	}
	for _, e := range s.Exits.Remote {
		x.addRemote(e)
	}
	for _, e := range s.Exits.Local {
		x.addLocal(e)
	}
	for _, p := range host.ports {
		if p.bound {
			x.addPort(p)
		}
	}
	w[exitTableObject{}] = encodeExits(x.rules)
	return w
}

// exitHops returns exitPlan.hops. The tunnel inside WireGuard exists with DriverEBPF only.
func exitHops(s State, host hostInfo, driver Driver) map[netip.Addr]link.Hop {
	mesh, out := s.mesh(), make(map[netip.Addr]link.Hop, len(s.Peers))
	mtu := innerMTU(s, host, mesh)
	for _, p := range s.Peers {
		if !p.Addr.IsValid() || host.tunnel == 0 || mesh.encrypted() && (driver == DriverBridge || host.deviceTo(p) == 0) {
			continue
		}
		hop := host.tunnelTo(p.Addr, mesh.VNI)
		if hop.MTU = mtu; mesh.encrypted() {
			hop.Node, hop.From = insideAddr(p.ID), insideAddr(s.ID)
		}
		out[p.Addr] = hop
	}
	return out
}

func (x exitPlan) hop(e Exit) (hop link.Hop, reached bool) {
	if hop, reached = x.hops[e.Node]; e.Addr.Is6() {
		hop.MTU = max(hop.MTU, minMTU6)
	}
	return hop, reached
}

func (x exitPlan) addRule(r link.ExitRule) { x.w[exitRuleObject{r}] = present{} }

func (x exitPlan) addSubnet(subnet netip.Prefix) {
	v6 := subnet.Addr().Is6()
	x.w[defaultExitRoute(tableDiscard, v6)] = link.Hop{Ifindex: x.host.gateway}
	x.addRule(link.ExitRule{V6: v6, Priority: priorityDiscard, Mark: rule.MarkUnsorted, Mask: ^uint32(0), Table: tableDiscard})
	x.addRule(link.ExitRule{V6: v6, Priority: priorityContainers, Mark: rule.MarkGateway, Mask: rule.MaskGateways, Table: tableContainers})
	x.addRule(link.ExitRule{V6: v6, Priority: priorityErrors, To: subnet, Table: tableContainers}) // the node's ICMP errors have no mark at first
	if x.host.tunnel != 0 && x.s.Exits.used() {
		x.w[exitNeighbourObject{link.Neighbour{Ifindex: x.host.tunnel, Addr: link.ExitHop(v6)}}] = datapath.MAC(link.ExitMAC())
	}
	if x.w[acceptObject{v6}] != nil && len(x.s.Exits.Remote) > 0 {
		x.w[acceptObject{v6}] = firewall.AcceptsForwarded
	}
}

func (x exitPlan) addRemote(e Exit) {
	hop, reached := x.hop(e)
	if !reached {
		return
	}
	if x.host.source.BitLen() == e.Addr.BitLen() && x.host.source.IsGlobalUnicast() {
		hop.Source = x.host.source // of ICMP errors; the container's node may have the other addresses too
	}
	x.w[containerRoute(e.Addr)] = hop
	x.rules.Remote[e.Addr] = rule.MarkUnsorted // the program has checked the sender
	if x.driver == DriverBridge {
		x.rules.Remote[e.Addr] = x.host.marks[tunnelAddr(e.Node)]
	}
	if e.Source.IsValid() {
		x.rules.Sources[e.Addr] = e.Source
	}
	key := endpointObject{datapath.EndpointKey{VNI: hop.VNI, Addr: datapath.AddrOf(e.Addr)}}
	if endpoint, ok := x.w[key].(datapath.Endpoint); ok && !endpoint.Local() {
		x.w[key] = endpoint.WithExit()
	}
}

func (x exitPlan) addLocal(e Exit) {
	var mark uint32
	switch hop, reached := x.hop(e); {
	case reached:
		mark = x.addGateway(hop, e.Addr.Is6())
	case e.Node.IsValid() && e.Node == x.s.Local:
		if mark = rule.MarkGateway; e.Source.IsValid() {
			x.rules.Sources[e.Addr] = e.Source
		}
	}
	x.rules.Local[e.Addr] = mark
}

// addGateway adds the route to another node, and returns its mark. That follows from the node's address, so it rarely changes with other gateways.
func (x exitPlan) addGateway(hop link.Hop, v6 bool) uint32 {
	mark := rule.MarkGateway + 1 + preferredMark(hop.Node)&0xfff
	for cmp.Or(x.w[defaultExitRoute(mark, v6)], any(hop)) != any(hop) {
		mark++
	}
	x.w[defaultExitRoute(mark, v6)] = hop
	x.addRule(link.ExitRule{V6: v6, Priority: priorityGateways, Mark: mark, Mask: ^uint32(0), Table: mark})
	return mark
}

func (x exitPlan) addPort(p port) {
	for _, a := range p.Addrs {
		x.w[containerRoute(a.Addr())] = link.Hop{Ifindex: p.ifindex, Source: x.s.gatewayFor(p.VNI, a)}
		if !x.s.Exits.lists(p) {
			x.rules.Local[a.Addr()] = 0
		}
		if x.driver == DriverBridge {
			x.dropUnmarked(p, a)
		}
	}
}

// dropUnmarked closes a container while nft.EgressTable is missing, on a node where no program sets rule.MarkUnsorted.
//
// IPv4 cannot have the rule of IPv6: a strict reverse path filter of the host would follow it too, and drop packets to the container. So
// unmarked packets get no route to the container, and the reverse path filter of its own interface drops those from it.
func (x exitPlan) dropUnmarked(p port, a netip.Prefix) {
	if a.Addr().Is6() {
		x.addRule(link.ExitRule{V6: true, Priority: priorityUnmarked, Device: link.HostName(p.ID), Mask: rule.MaskEgress, Table: tableDiscard})
		return
	}
	x.w[exitFilterObject{link.HostName(p.ID), p.ifindex}] = present{}
	x.addRule(link.ExitRule{Priority: priorityOwn, Device: "lo", To: a.Masked(), Table: link.Table})
	x.addRule(link.ExitRule{Priority: priorityReverse, To: containerRoute(a.Addr()).key.To, Mask: ^uint32(0)})
}
