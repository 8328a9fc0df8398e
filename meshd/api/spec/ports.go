package spec

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// publishedPort is a published port with its protocol and its mode. A service cannot publish the same one twice.
type publishedPort struct {
	hostPort
	mode swarm.PortConfigPublishMode
}

// hostPort is a port of a node.
type hostPort struct {
	port     uint32
	protocol network.IPProtocol
}

func publishedPortOf(p swarm.PortConfig) publishedPort {
	return publishedPort{hostPort{p.PublishedPort, cmp.Or(p.Protocol, network.TCP)}, cmp.Or(p.PublishMode, swarm.PortConfigPublishModeIngress)}
}

// requestedPorts returns the published ports with a number in a spec. It leaves out those that meshd chooses.
func requestedPorts(spec *swarm.ServiceSpec) []publishedPort {
	var out []publishedPort
	if spec.EndpointSpec == nil {
		return nil
	}
	for _, p := range spec.EndpointSpec.Ports {
		if p.PublishedPort != 0 {
			out = append(out, publishedPortOf(p))
		}
	}
	return out
}

var byPort = store.IndexServices("port", func(s *store.Service) (numbers []string) {
	for _, p := range portsOf(s) {
		numbers = append(numbers, fmt.Sprint(p.PublishedPort))
	}
	return numbers
})

// checkPorts returns an error if another service publishes one of the ports of a spec on the same addresses. A port in mode ingress is
// in use on every node, so it also conflicts with mode host. Two services may publish a port in mode host, because
// their tasks can be on different nodes. checkPorts reads each published port only once, because services may
// publish thousands of them. A conflict that is stored already prevents no update of either service.
func checkPorts(v *store.View, spec *swarm.ServiceSpec, selfID string) error {
	requested := map[hostPort][]publishedPort{}
	var numbers []string
	for _, p := range requestedPorts(spec) {
		requested[p.hostPort], numbers = append(requested[p.hostPort], p), append(numbers, fmt.Sprint(p.port))
	}
	if len(requested) == 0 {
		return nil
	}
	stored := v.Service(selfID)
	known := func(p, used publishedPort, other *store.Service) bool {
		return stored != nil && slices.Contains(requestedPorts(&stored.Spec), p) && checkConflict(p, stored.Spec.Labels, used, other) != nil
	}
	for _, other := range byPort.Find(v, numbers...) {
		if other.ID == selfID {
			continue
		}
		for _, q := range keptPorts(v, other, spec.Labels[store.StackLabel]) {
			used := publishedPortOf(q)
			for _, p := range requested[used.hostPort] {
				if err := checkConflict(p, spec.Labels, used, other); err != nil && !known(p, used, other) {
					return err
				}
			}
		}
	}
	return checkTaskPorts(v, requested, selfID)
}

// keptPorts returns the ports of s that a service of a stack cannot have. A deploy may move a port within its stack, although the
// allocator has not released it yet.
func keptPorts(v *store.View, s *store.Service, stack string) []swarm.PortConfig {
	if s.Stack() != stack || !v.Deploying(stack) || s.MayRollBack() {
		return portsOf(s)
	}
	next := *s
	chosen := map[swarm.PortConfig]bool{} // not assigned by the allocator, so the spec decides
	for _, p := range s.Endpoint.Spec.Ports {
		chosen[p] = true
	}
	next.Endpoint.Ports = slices.DeleteFunc(slices.Clone(s.Endpoint.Ports), func(p swarm.PortConfig) bool { return chosen[p] })
	return portsOf(&next)
}

// checkConflict returns an error if a service with these labels cannot publish p while the service other publishes the same port as used.
func checkConflict(p publishedPort, labels map[string]string, used publishedPort, other *store.Service) error {
	if p.mode == swarm.PortConfigPublishModeHost && used.mode == p.mode {
		return nil
	}
	as, advice := "an ingress", ""
	if used.mode == swarm.PortConfigPublishModeHost {
		as = "a host-published"
	}
	overlaps := func(s *swarm.ServiceSpec) bool { return !publish.Apart(labels, s.Labels, p.port) }
	_, ours := publish.List(labels, p.port)
	_, theirs := publish.List(other.Spec.Labels, p.port)
	switch {
	case p.mode != used.mode && !ours && !theirs:
	case p.mode != used.mode:
		advice = "; only ports in mode ingress can be shared, on different addresses"
	case overlaps(&other.Spec):
		advice = "; to share it, both need the label " + label.Publish + ", with different addresses or with different interfaces"
	case slices.ContainsFunc(other.PossibleSpecs(), overlaps):
		advice = "; it keeps its previous addresses until its update has ended"
	default:
		return nil
	}
	return fault.Invalid("port '%d' is already in use by service '%s' (%s) as %s port%s", p.port, other.Spec.Name, other.ID, as, advice)
}

// checkTaskPorts returns an error if a node has chosen one of the requested ingress ports for a task.
func checkTaskPorts(v *store.View, requested map[hostPort][]publishedPort, selfID string) error {
	dynamic := map[hostPort]bool{}
	for port, all := range requested {
		if port.port >= limits.FirstDynamicPort && port.port <= limits.LastDynamicPort {
			dynamic[port] = slices.ContainsFunc(all, func(p publishedPort) bool { return p.mode == swarm.PortConfigPublishModeIngress })
		}
	}
	if len(dynamic) == 0 {
		return nil
	}
	for _, t := range v.Tasks() {
		if t.ServiceID == selfID || t.Attached() || tasklife.Ended(t) {
			continue
		}
		for _, p := range t.Status.PortStatus.Ports {
			if dynamic[publishedPortOf(p).hostPort] {
				return fault.Invalid("port '%d' is already in use by task '%s' on its node as a host-published port", p.PublishedPort, tasklife.Name(v, t))
			}
		}
	}
	return nil
}

// NodePorts are the ports for connections between nodes in this node's configuration. The swarm may have others.
type NodePorts struct {
	Gossip uint16
	// WireGuard is the first of the two ports of WireGuard, or zero if they are not reserved.
	WireGuard uint16
	// GossipGiven and WireGuardGiven say that the user set the port, so that it has precedence over the swarm's.
	GossipGiven, WireGuardGiven bool
}

// In returns the ports that this node uses in the swarm.
func (p NodePorts) In(v *store.View) NodePorts {
	c := v.Cluster()
	if c != nil && !p.GossipGiven {
		p.Gossip = cmp.Or(c.GossipPort, p.Gossip)
	}
	if c != nil && !p.WireGuardGiven {
		p.WireGuard = cmp.Or(c.WireGuardPort, p.WireGuard)
	}
	return p
}

// CheckNodePorts returns an error if a service publishes a port that the swarm uses between its nodes. The routing mesh
// would take the packets for that port. before is the current spec of the service, or nil for a new service. The service
// may keep ports of WireGuard that it already publishes.
func CheckNodePorts(v *store.View, spec, before *swarm.ServiceSpec, ports NodePorts) error {
	requested := requestedPorts(spec)
	if len(requested) == 0 {
		return nil
	}
	ports = ports.In(v)
	reserved := reservedPorts(v, uint32(ports.Gossip))
	if ports.WireGuardGiven { // otherwise the nodes take other ports
		for _, p := range ports.encryption() {
			published := func(q publishedPort) bool { return q.hostPort == p }
			if before == nil || !slices.ContainsFunc(requestedPorts(before), published) {
				reserved[p] = "WireGuard"
			}
		}
	}
	for _, p := range requested {
		if purpose := reserved[p.hostPort]; purpose != "" {
			return fault.Invalid("port '%d/%s' is already in use by the swarm itself, for %s", p.port, p.protocol, purpose)
		}
	}
	return nil
}

func (p NodePorts) encryption() []hostPort {
	if p.WireGuard == 0 {
		return nil
	}
	return []hostPort{{uint32(p.WireGuard), network.UDP}, {uint32(p.WireGuard) + 1, network.UDP}}
}

const forUsers = "the API (meshctl swarm update --api)"

// CheckAPIPort returns an error if the swarm or a service uses a TCP port, or may take it without asking.
func CheckAPIPort(v *store.View, port uint32, ports NodePorts) error {
	return checkOwnPort(v, hostPort{port, network.TCP}, ports)
}

// CheckDevicePort does the same for a UDP port.
func CheckDevicePort(v *store.View, port uint32, ports NodePorts) error {
	return checkOwnPort(v, hostPort{port, network.UDP}, ports)
}

func checkOwnPort(v *store.View, want hostPort, ports NodePorts) error {
	port := want.port
	switch purpose := reservedPorts(v, uint32(ports.In(v).Gossip))[want]; {
	case slices.Contains(ports.In(v).encryption(), want):
		return fault.Invalid("port %d is reserved for WireGuard", port)
	case purpose != "" && purpose != forUsers:
		return fault.Invalid("port %d is already in use by the swarm itself, for %s", port, purpose)
	case port == 80 || port == 443 || port >= limits.FirstDynamicPort && port <= limits.LastDynamicPort:
		return fault.Invalid("ports 80, 443 and %d to %d are reserved for services", limits.FirstDynamicPort, limits.LastDynamicPort)
	}
	for _, s := range v.Services() {
		if slices.ContainsFunc(s.PossiblePorts(), func(p swarm.PortConfig) bool { return publishedPortOf(p).hostPort == want }) {
			return fault.Invalid("port %d is already in use by service '%s'", port, s.Spec.Name)
		}
	}
	return nil
}

// reservedPorts returns the ports that the swarm always uses, with their purposes.
func reservedPorts(v *store.View, gossip uint32) map[hostPort]string {
	out := map[hostPort]string{
		{gossip, network.TCP}: "gossip between nodes",
		{gossip, network.UDP}: "gossip between nodes",
	}
	if c := v.Cluster(); c != nil {
		out[hostPort{c.DataPathPort, network.UDP}] = "overlay networks"
		out[hostPort{uint32(c.API.Port), network.TCP}] = forUsers
	}
	if g := v.Whole().Gateway(); g != nil {
		out[hostPort{uint32(g.Port), network.UDP}] = "devices"
	}
	for _, n := range v.Nodes() {
		if n.ManagerStatus == nil {
			continue
		}
		if a, err := netip.ParseAddrPort(n.ManagerStatus.Addr); err == nil {
			out[hostPort{uint32(a.Port()), network.TCP}] = "its managers"
		}
	}
	return out
}

// portsOf returns the published ports of a service: those in its spec, and those that the allocator has assigned.
func portsOf(s *store.Service) []swarm.PortConfig {
	var out []swarm.PortConfig
	if s.Spec.EndpointSpec != nil {
		out = append(out, s.Spec.EndpointSpec.Ports...)
	}
	return append(out, s.Endpoint.Ports...)
}
