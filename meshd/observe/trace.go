package observe

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// Trace is the path of a packet from a container of this node, as far as this node's kernel determines it.
type Trace = report.Trace

// Step is one decision on the path.
type Step = report.Step

// Trace follows a packet from a container to a name, an address or a node, with or without a port. from is the container's
// name, its task's ID, service.slot or an address.
func (o *Observer) Trace(_ context.Context, from, to string) (Trace, error) {
	v, err := o.desiredView()
	if err != nil {
		return Trace{}, err
	}
	target, transport := cutProtocol(to)
	host, port, err := splitTarget(target)
	if err != nil {
		return Trace{}, err
	}
	c, err := findContainer(v, o.Overlay.Attachments(), from)
	if err != nil {
		return Trace{}, err
	}
	held, err := o.Balancer.Held()
	if err != nil {
		return Trace{}, fmt.Errorf("read the load balancer's state: %w", err)
	}
	paths, err := o.Overlay.Paths()
	if err != nil {
		return Trace{}, fmt.Errorf("read the overlay's state: %w", err)
	}
	t := tracer{o: o, view: v, held: held, paths: paths, from: c, port: port, trace: Trace{From: c.name, To: to}}
	t.protocol, t.policy = transport, o.Policy.Index()
	if port == 0 && transport != policy.ICMP {
		t.protocol = 0
	}
	if c.device != nil {
		t.fromDevice(host)
	} else if t.leave() {
		for _, addr := range t.resolve(host) {
			t.to(addr)
			t.noteLimits(addr)
		}
	}
	return t.trace, nil
}

// cutProtocol removes "/tcp", "/udp" or ":icmp" from a destination.
func cutProtocol(to string) (string, policy.Protocol) {
	if rest, found := strings.CutSuffix(to, ":icmp"); found {
		return strings.Trim(rest, "[]"), policy.ICMP
	}
	if rest, found := strings.CutSuffix(to, "/udp"); found {
		return rest, policy.UDP
	}
	return strings.TrimSuffix(to, "/tcp"), policy.TCP
}

// splitTarget parses "name", "name:80", "10.0.0.1:80", "[fd00::1]:80" and plain addresses.
func splitTarget(to string) (host string, port uint16, err error) {
	if _, err := netip.ParseAddr(to); err == nil || !strings.Contains(to, ":") {
		return to, 0, nil
	}
	host, text, err := net.SplitHostPort(to)
	if err != nil {
		return "", 0, rpc.Errorf(errdefs.ErrInvalidArgument, "%q is neither NAME, ADDRESS, NAME:PORT nor ADDRESS:PORT", to)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 {
		return "", 0, rpc.Errorf(errdefs.ErrInvalidArgument, "%q is not a port", text)
	}
	return host, uint16(n), nil
}

// tracer collects the steps of one trace.
type tracer struct {
	o     *Observer
	view  View
	held  ipvs.State
	paths func(vni uint32, to netip.Addr) overlay.Path
	from  container
	port  uint16
	trace Trace
	// protocol is zero for a destination without a port.
	protocol policy.Protocol
	policy   *policy.Index
	// isolated is true if the node drops the container's packets that leave its networks.
	isolated bool
}

func (t *tracer) ok(hop, format string, args ...any) {
	t.trace.Steps = append(t.trace.Steps, Step{Hop: hop, Says: fmt.Sprintf(format, args...), OK: true})
}

func (t *tracer) broken(hop, advice, format string, args ...any) {
	t.trace.Steps = append(t.trace.Steps, Step{Hop: hop, Says: fmt.Sprintf(format, args...), Advice: advice})
}

// leave checks the container's own interfaces, and reports whether it can send from one of them.
func (t *tracer) leave() bool {
	sound := false
	for _, p := range t.from.addrs {
		path := t.paths(p.network.VNI, p.addr)
		t.isolated = t.isolated || path.Isolated
		switch {
		case path.Device == "" && slices.ContainsFunc(t.from.addrs, func(a networkAddr) bool { return sleeps(a.network, t.from.service) }):
			t.broken("container", "meshctl service update "+t.from.service+" wakes it", "%s is sleeping, so it sends no packets", t.from.name)
			return false
		case path.Device == "":
			t.broken("container", "docker service update --force restarts the service's tasks", "%s at %s on network %s has no interface on this node", t.from.name, p.addr, p.network.Name)
		case !path.Guarded:
			t.broken("container", "meshd restores it within seconds; see meshd_repairs_total and this node's log",
				"%s at %s on network %s: the eBPF program on its interface %s is missing", t.from.name, p.addr, p.network.Name, path.Device)
		default:
			sound = true
			t.ok("container", "%s is %s on network %s (VNI %d), interface %s, MTU %d", t.from.name, p.addr, p.network.Name, p.network.VNI, path.Device, path.MTU)
		}
	}
	return sound
}

// to follows a packet to one address.
func (t *tracer) to(addr netip.Addr) {
	if t.toGroup(addr) || t.toDevice(addr) {
		return
	}
	for _, n := range t.view.Networks {
		inside := slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Contains(addr) })
		if !inside {
			continue
		}
		own, member := t.from.on(n.ID, addr)
		switch {
		case !member:
			t.broken("network", fmt.Sprintf("docker service update --network-add %s gives the container's service that network", n.Name),
				"%s is on network %s, which %s is not on: such packets are routed like those to a machine outside", addr, n.Name, t.from.name)
		case n.Ingress:
			t.broken("network", "use an overlay network that both are on", "%s is on the ingress network, where containers reach their node and outside addresses, but not each other", addr)
		default:
			t.ok("network", "%s is on network %s (VNI %d); the packet leaves from %s", addr, n.Name, n.VNI, own)
			if t.permitted(n.VNI, own, addr) {
				t.onNetwork(n, addr)
			}
		}
		return
	}
	if !t.routed(addr) {
		t.outside(addr)
	}
}

// onNetwork follows a packet to a virtual IP or a container of a network.
func (t *tracer) onNetwork(n protocol.Network, addr netip.Addr) {
	for _, s := range t.held.Services {
		if s.Key == (ipvs.Key{VNI: n.VNI, VIP: addr}) {
			t.proxied(addr)
			t.balanced("vip", fmt.Sprintf("VIP %s", addr), n, s)
			return
		}
	}
	for _, s := range t.view.Desired.IPVS.Services {
		if s.VNI == n.VNI && s.VIP == addr {
			t.broken("vip", "meshctl net check shows the differences; this node's log has the reason", "%s is the VIP of %s, but the kernel does not hold it", addr, s.Name)
			return
		}
	}
	if !t.second(n, addr) {
		t.endpoint(n, addr)
	}
}

// proxied says whether a call to a port with a declared protocol passes the HTTP proxy.
func (t *tracer) proxied(vip netip.Addr) {
	for _, c := range t.view.Desired.Callees {
		switch declared := c.Protocols[t.port]; {
		case c.VIP != vip || declared == "" || t.protocol != policy.TCP:
		case t.o.Proxy.Redirects(t.from.task, netip.AddrPortFrom(vip, t.port)):
			t.ok("proxy", "mesh.protocol declares %d/%s: this node's HTTP proxy sends each request to a task, from the container's address", t.port, declared)
		default:
			t.ok("proxy", "mesh.protocol declares %d/%s, but the HTTP proxy does not get the calls, so connections are balanced; this node's log has the reason", t.port, declared)
		}
	}
}

// outside follows a packet that leaves the overlay, to a node's published port or to another machine.
func (t *tracer) outside(addr netip.Addr) {
	if t.isolated && !t.from.hasGateway {
		t.broken("egress", "connect it to an ordinary network with docker service update --network-add or docker network connect",
			"%s is on internal networks only: such packets are dropped (internal)", t.from.name)
		return
	}
	if own, ok := t.resolverClient(); ok && (!t.passesMetadata(own, addr) || !t.permitted(t.policy.State.IngressVNI, own, addr)) {
		return
	}
	if t.throughGateway(addr) {
		return
	}
	self := slices.Contains(t.held.NodeAddrs, addr)
	at := slices.IndexFunc(t.view.Nodes, func(n protocol.Node) bool { return n.DataAddr == addr })
	if !self && at < 0 {
		t.ok("egress", "%s is on no network of the swarm: the packet goes to this node's own routing, with this node's address as its source", addr)
		t.leaves()
		return
	}
	name := "this node"
	if at >= 0 && t.view.Nodes[at].ID != t.view.Self {
		name = "node " + nodeName(t.view.Nodes[at])
	}
	mesh, _ := t.view.network(t.held.MeshVNI)
	published := false
	for _, s := range t.held.Services {
		sameKind := s.VIP.Is6() == addr.Is6() && (t.protocol != policy.UDP || s.Protocol == ipvs.UDP)
		if sameKind && s.VNI == t.held.MeshVNI && s.Published() && s.Port == t.port && (s.Everywhere() || s.VIP == addr) {
			published = true
			if t.admitted(mesh, s, self) {
				t.balanced("port", fmt.Sprintf("port %d/%s of %s", s.Port, protocolName(s.Protocol), name), mesh, s)
			}
		}
	}
	if !published {
		t.ok("egress", "%s is %s and publishes no port %d: the packet goes to the processes of that machine", addr, name, t.port)
		t.leaves()
	} else if !self && t.trace.Reaches {
		t.unseen("firewall", "not checked: the firewall and the load balancer of %s; the steps above are those of this node", name)
	}
}

// nameOf returns the name of a service that was read from the kernel.
func (t *tracer) nameOf(s ipvs.Service) string {
	for _, want := range t.view.Desired.IPVS.Services {
		if want.Key == s.Key {
			return want.Name
		}
	}
	return s.Name
}

// balanced follows a packet to each backend that may receive it.
func (t *tracer) balanced(hop, what string, n protocol.Network, s ipvs.Service) {
	name := t.nameOf(s)
	serving := 0
	texts := make([]string, 0, len(s.Backends))
	for _, b := range s.Backends {
		text := b.Addr.String()
		if b.Weight > 1 {
			text += fmt.Sprintf(" (weight %d)", b.Weight)
		}
		if b.Away {
			text += " (its node is unreachable: no new connections)"
		} else if b.Draining {
			text += " (draining: no new connections)"
		} else {
			serving++
		}
		if b.Distant {
			text += " (in another zone: used if this zone has no working task)"
		}
		if b.Ejected {
			text += " (ejected: it failed and gets no new connections for a while; see meshctl net check)"
		}
		texts = append(texts, text)
	}
	if serving == 0 && s.Hold {
		t.holding(hop, what, n, name)
		return
	}
	if serving == 0 {
		t.broken(hop, "docker service ps "+name+" shows why no task is serving", "%s of service %s has no serving backend (%d draining): connections are refused", what, name, len(s.Backends))
		return
	}
	t.ok(hop, "%s of service %s is balanced to one of %s", what, name, strings.Join(texts, ", "))
	for i, b := range s.Backends {
		if i == maxTraced {
			t.ok(hop, "only the first %d backends are followed", maxTraced)
			return
		}
		if !b.Draining {
			t.endpoint(n, b.Addr)
			t.returnPath(n, s, b)
		}
	}
}

func sleeps(n protocol.Network, name string) bool {
	return slices.ContainsFunc(n.Services, func(s protocol.Service) bool { return s.Name == name && s.Sleeping })
}

// holding describes a service whose clients wait for a task.
func (t *tracer) holding(hop, what string, n protocol.Network, name string) {
	if sleeps(n, name) {
		t.trace.Reaches = t.trace.Reaches || t.protocol == policy.TCP || t.protocol == 0
		t.unseen(hop, "%s belongs to service %s, which is sleeping: a TCP connection that its policy allows wakes it, and waits for a task", what, name)
		return
	}
	t.broken(hop, "docker service ps "+name+" shows why no task is serving", "%s of service %s has no serving backend: TCP connections wait for one", what, name)
}

// returnPath describes the path of answers to outside clients if the service uses direct return.
func (t *tracer) returnPath(n protocol.Network, s ipvs.Service, b ipvs.Backend) {
	if !s.DirectReturn || b.Local {
		return
	}
	switch {
	case !t.held.TunnelAddr.IsValid() || t.held.TunnelAddr.Is4() != b.Addr.Is4():
		t.ok("response", "responses return through this node: direct return needs clients that use the IP version of the nodes' own addresses")
	case t.paths(n.VNI, b.Addr).Returns:
		t.ok("response", "responses return directly to outside clients that connect to %s, if the task's node reaches them by the link that the nodes share", t.held.TunnelAddr)
	default:
		t.ok("response", "responses return through this node: it does not send to the task's node directly (meshctl net trace between two tasks, meshd_peers)")
	}
}

// endpoint follows a packet to a container's address.
func (t *tracer) endpoint(n protocol.Network, addr netip.Addr) {
	who := addr.String()
	e, known := t.view.endpoint(n.VNI, addr)
	if known {
		who = fmt.Sprintf("%s (%s, %s)", addr, e.Name, e.State)
	}
	t.path(who, t.paths(n.VNI, addr), e, known)
}
