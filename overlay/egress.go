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
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// Exits configures egress: it says which containers reach the outside only through a certain node, their gateway. See DESIGN.md.
type Exits struct {
	// Local are such containers of this node. Remote are those of other nodes whose packets may leave here.
	Local, Remote []Exit
	// Direct are the addresses that they call like other containers do.
	Direct []netip.Addr
	// Unbound are the IDs of this node's tasks that are known to have no gateway. A container that had one, and is listed neither here
	// nor in Local, reaches nothing outside.
	Unbound []string
}

// Exit is the egress gateway for one address of a container on the mesh network.
type Exit struct {
	TaskID string
	Addr   netip.Addr
	// Node is the underlay address of the other end: the gateway of a local container, or the node of a remote one. If it is unset,
	// connections are refused.
	Node netip.Addr
	// Source is the address that the gateway gives the packets. If it is unset, the gateway's routes choose one of its own.
	Source netip.Addr
}

// formerEgress has the tasks of earlier states' Exits.Local, and when such a state was last replaced. Managers may withdraw a task while
// the engine is starting its container, which then has no interface yet that could record its gateway.
type formerEgress map[string]time.Time

// formerEgressTime is longer than an engine takes to start a container.
const formerEgressTime = time.Hour

func (f formerEgress) add(e Exits, now time.Time) {
	maps.DeleteFunc(f, func(_ string, at time.Time) bool { return now.Sub(at) > formerEgressTime })
	for _, id := range e.Unbound {
		delete(f, id)
	}
	for _, x := range e.Local {
		f[x.TaskID] = now
	}
}

// bind sets bound for the interfaces of containers that have or had a gateway.
func (e Exits) bind(ports []port, current object.Set, former formerEgress) {
	for i, p := range ports {
		if !p.Mesh {
			continue
		}
		had := !former[p.TaskID].IsZero() || slices.ContainsFunc(p.Addrs, func(a netip.Prefix) bool {
			route, ok := current[object.ContainerRoute(a.Addr())].(link.Hop)
			return ok && route.Ifindex == p.ifindex
		})
		ports[i].bound = e.lists(p) || had && !slices.Contains(e.Unbound, p.TaskID)
	}
}

func (e Exits) lists(p port) bool {
	return slices.ContainsFunc(e.Local, func(x Exit) bool { return x.TaskID == p.TaskID })
}

func (e Exits) used() bool { return len(e.Local)+len(e.Remote) > 0 }

// egressPlan collects the objects for State.Exits.
type egressPlan struct {
	w      object.Set
	s      State
	host   hostInfo
	driver Driver
	rules  nft.Egress
	// hops are the routes to the peers that can be reached, by address.
	hops map[netip.Addr]link.Hop
}

// wantEgress adds to the other objects of a driver.
func wantEgress(w object.Set, s State, host hostInfo, driver Driver) object.Set {
	if len(s.gateways()) == 0 || !s.Exits.used() && !slices.ContainsFunc(host.ports, func(p port) bool { return p.bound }) {
		return w
	}
	x := egressPlan{w: w, s: s, host: host, driver: driver, hops: egressHops(s, host, driver), rules: nft.Egress{
		MAC: link.EgressMAC(), Subnets: s.mesh().Subnets, Direct: s.Exits.Direct,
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
	w[object.EgressTable{}] = object.EncodeEgress(x.rules)
	return w
}

// egressHops returns egressPlan.hops. An encrypted mesh network needs DriverEBPF.
func egressHops(s State, host hostInfo, driver Driver) map[netip.Addr]link.Hop {
	mesh, out := s.mesh(), make(map[netip.Addr]link.Hop, len(s.Peers))
	mtu := innerMTU(s, host, mesh)
	for _, p := range s.Peers {
		if !p.Addr.IsValid() || host.tunnel == 0 || mesh.encrypted() && (driver == DriverBridge || host.deviceTo(p) == 0) {
			continue
		}
		hop := host.tunnelTo(s, p, mesh.VNI)
		hop.MTU = mtu
		if mesh.encrypted() {
			hop.From, hop.Node = insideAddr(s.ID), insideAddr(p.ID)
		}
		out[p.Addr] = hop
	}
	return out
}

func (x egressPlan) hop(e Exit) (hop link.Hop, reached bool) {
	if hop, reached = x.hops[e.Node]; e.Addr.Is6() {
		hop.MTU = max(hop.MTU, minMTU6)
	}
	return hop, reached
}

func (x egressPlan) addRule(r link.Rule) { x.w[object.Rule{Rule: r}] = object.Present{} }

func (x egressPlan) addSubnet(subnet netip.Prefix) {
	v6 := subnet.Addr().Is6()
	x.w[object.DefaultEgressRoute(object.TableDiscard, v6)] = link.Hop{Ifindex: x.host.gateway}
	x.addRule(link.Rule{V6: v6, Priority: object.PriorityDiscard, Mark: rule.MarkUnsorted, Mask: ^uint32(0), Table: object.TableDiscard})
	x.addRule(link.Rule{V6: v6, Priority: object.PriorityContainers, Mark: rule.MarkGateway, Mask: rule.MaskGateways, Table: object.TableContainers})
	x.addRule(link.Rule{V6: v6, Priority: object.PriorityErrors, To: subnet, Table: object.TableContainers}) // the node's ICMP errors have no mark at first
	if x.host.tunnel != 0 && x.s.Exits.used() {
		x.w[object.EgressNeighbour{Key: link.Neighbour{Ifindex: x.host.tunnel, Addr: link.EgressHop(v6)}}] = datapath.MAC(link.EgressMAC())
	}
	if x.w[object.Accept{V6: v6}] != nil && len(x.s.Exits.Remote) > 0 {
		x.w[object.Accept{V6: v6}] = firewall.AcceptsForwarded
	}
}

func (x egressPlan) addRemote(e Exit) {
	hop, reached := x.hop(e)
	if !reached {
		return
	}
	if x.host.source.BitLen() == e.Addr.BitLen() && x.host.source.IsGlobalUnicast() {
		hop.Source = x.host.source // of ICMP errors; the container's node may have the other addresses too
	}
	x.w[object.ContainerRoute(e.Addr)] = hop
	x.rules.Remote[e.Addr] = rule.MarkUnsorted // the program has checked the sender
	if x.driver == DriverBridge {
		x.rules.Remote[e.Addr] = x.host.marks[tunnelAddr(e.Node)]
	}
	if e.Source.IsValid() {
		x.rules.Sources[e.Addr] = e.Source
	}
	key := object.Endpoint{Key: datapath.EndpointKey{VNI: hop.VNI, Addr: datapath.AddrOf(e.Addr)}}
	if endpoint, ok := x.w[key].(datapath.Endpoint); ok && !endpoint.Local() {
		x.w[key] = endpoint.WithEgress()
	}
}

func (x egressPlan) addLocal(e Exit) {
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
func (x egressPlan) addGateway(hop link.Hop, v6 bool) uint32 {
	mark := rule.MarkGateway + 1 + preferredMark(hop.Node)&0xfff
	for cmp.Or(x.w[object.DefaultEgressRoute(mark, v6)], any(hop)) != any(hop) {
		mark++
	}
	x.w[object.DefaultEgressRoute(mark, v6)] = hop
	x.addRule(link.Rule{V6: v6, Priority: object.PriorityGateways, Mark: mark, Mask: ^uint32(0), Table: mark})
	return mark
}

func (x egressPlan) addPort(p port) {
	for _, a := range p.Addrs {
		x.w[object.ContainerRoute(a.Addr())] = link.Hop{Ifindex: p.ifindex, Source: x.s.gatewayFor(p.VNI, a)}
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
func (x egressPlan) dropUnmarked(p port, a netip.Prefix) {
	if a.Addr().Is6() {
		x.addRule(link.Rule{V6: true, Priority: object.PriorityUnmarked, Device: link.HostName(p.ID), Mask: rule.MaskEgress, Table: object.TableDiscard})
		return
	}
	x.w[object.EgressFilter{Device: link.HostName(p.ID), Ifindex: p.ifindex}] = object.Present{}
	x.addRule(link.Rule{Priority: object.PriorityOwn, Device: "lo", To: a.Masked(), Table: link.Table})
	x.addRule(link.Rule{Priority: object.PriorityReverse, To: object.ContainerRoute(a.Addr()).Key.To, Mask: ^uint32(0)})
}

// tickleRerouted has the TCP connections of containers send a packet if their gateway has changed. The new gateway may not know a
// connection, and a container that waits for its server would never find out. o.mu is held.
func (o *Overlay) tickleRerouted(ports []port, before object.EncodedEgress) {
	now, _ := o.current[object.EgressTable{}].(object.EncodedEgress)
	if now == before {
		return
	}
	was, is := before.Decode().Local, now.Decode().Local
	for _, p := range ports {
		for _, a := range p.Addrs {
			if !p.Mesh || p.unused || was[a.Addr()] == is[a.Addr()] {
				continue
			}
			if err := o.tickle(p.nsid, a.Addr()); err != nil {
				o.cfg.Logger.Warn("cannot check idle connections after a change of their gateway", "task", p.TaskID, "error", err)
			}
		}
	}
}

func (o *Overlay) tickle(nsid int, a netip.Addr) error {
	ns, err := o.kernel.namespace(nsid)
	if ns == nil {
		return err
	}
	defer ns.Close()
	return link.InContainer(ns, func() error {
		var failure error
		err := sockdiag.EachConnection(a, func(_ *sockdiag.Conn, s sockdiag.Socket) {
			failure = cmp.Or(failure, sockdiag.Tickle(s.Remote, s.Local))
		})
		return cmp.Or(err, failure)
	})
}
