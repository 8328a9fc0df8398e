package containerspec

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client/pkg/versions"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Connection is a network to connect the container to after its creation.
type Connection struct {
	Network  string
	Settings *network.EndpointSettings
	// Mesh is set for the mesh network of a container that is also on others.
	Mesh bool
}

// severalNetworks is the first API version that connects a new container to several networks.
// With it, the engine saves the container once instead of once per network.
const severalNetworks = "1.44"

// ForVersion returns the plan with all networks in Create, if an engine with this API version accepts that.
func (p Plan) ForVersion(version string) Plan {
	if len(p.Connect) == 0 || versions.LessThan(version, severalNetworks) {
		return p
	}
	all := maps.Clone(p.Create.NetworkingConfig.EndpointsConfig)
	for _, c := range p.Connect {
		all[c.Network] = c.Settings
	}
	p.Create.NetworkingConfig, p.Connect = &network.NetworkingConfig{EndpointsConfig: all}, nil
	return p
}

// Endpoints returns the endpoint settings of all networks.
func (p Plan) Endpoints() []*network.EndpointSettings {
	var out []*network.EndpointSettings
	if n := p.Create.NetworkingConfig; n != nil {
		out = slices.Collect(maps.Values(n.EndpointsConfig))
	}
	for _, c := range p.Connect {
		out = append(out, c.Settings)
	}
	return out
}

// Rename replaces the name of a network with its name on the engine.
func (p *Plan) Rename(from, to string) {
	if from == to {
		return
	}
	if h := p.Create.HostConfig; string(h.NetworkMode) == from {
		h.NetworkMode = container.NetworkMode(to)
		p.Create.NetworkingConfig.EndpointsConfig = map[string]*network.EndpointSettings{to: p.Create.NetworkingConfig.EndpointsConfig[from]}
	}
	for i, c := range p.Connect {
		if c.Network == from {
			p.Connect[i].Network = to
		}
	}
}

// network connects the container to the cluster networks on which it has addresses, or to
// networks of the engine. The mesh network comes last, because programs often take the first
// address for their own, and other tasks must be able to reach it.
func (p *Plan) network(t agent.Task) error {
	if t.Standby {
		p.Create.HostConfig.NetworkMode = network.NetworkNone
		return nil
	}
	if len(t.Attachments) == 0 {
		return p.engineNetwork(t)
	}
	mesh, others := t.Attachments[0], t.Attachments[1:]
	eth0 := slices.IndexFunc(others, func(a agent.Attachment) bool { // the first network takes the name of one that asks for its own
		return attachmentConfig(t, a.Network).DriverOpts[netopt.InterfaceName] == "eth0"
	})
	for i, a := range append(slices.Clone(others), mesh) {
		settings, err := endpoint(t, a)
		if err != nil {
			return err
		}
		settings.DriverOpts[netopt.Interface] = interfaceOf(i, len(others))
		if i == 0 && eth0 > 0 {
			settings.DriverOpts[netopt.Interface] = interfaceOf(eth0, len(others))
		}
		if eth0 < 0 && leadsOutByEth0(t) {
			settings.DriverOpts[netopt.Interface] = "eth" + strconv.Itoa(i+1)
			if i == len(others) && !t.HasGateway { // otherwise a network of the engine leads outside
				settings.DriverOpts[netopt.Interface] = "eth"
			}
		}
		if hasMulticast(a) && slices.ContainsFunc(others[:i], hasMulticast) { // the engine connects them in any order
			settings.DriverOpts[netopt.NoGroups] = "true"
		}
		if i == len(others) {
			p.addLocalNetworks(t)
			meshOptions(settings.DriverOpts, t, others)
			if MeshBesideBridge(t) {
				settings.GwPriority = 1
			}
		}
		if p.Create.NetworkingConfig != nil {
			p.Connect = append(p.Connect, Connection{a.Network.Name, settings, i == len(others)})
			continue
		}
		p.setFirstNetwork(a.Network.Name, settings)
	}
	for _, c := range t.Task.Spec.Networks {
		if err := checkKnown(t, c.Target); err != nil {
			return err
		}
	}
	p.expose(t.Endpoint)
	p.expose(servedPorts(t.Service.Labels))
	if !MeshBesideBridge(t) { // otherwise the engine would publish them on the bridge, which does not get the replies
		p.Publish(protocol.HostPorts(t.Endpoint)) // without t.HasGateway only for display, the data plane publishes the ports
	}
	return nil
}

func leadsOutByEth0(t agent.Task) bool {
	c := t.Task.Spec.ContainerSpec
	return c != nil && c.Labels[label.Eth0] == label.Eth0Ingress
}

func hasMulticast(a agent.Attachment) bool { return protocol.HasMulticast(a.Network.Options) }

// checkKnown returns an error if the managers have not sent a network of the task.
func checkKnown(t agent.Task, target string) error {
	is := func(n protocol.Network) bool { return n.ID == target || n.Name == target }
	if target == network.NetworkBridge || slices.ContainsFunc(t.Local, is) || slices.ContainsFunc(t.Attachments, func(a agent.Attachment) bool { return is(a.Network) }) {
		return nil
	}
	return fmt.Errorf("the task has no address on network %s", target)
}

// setFirstNetwork connects the container to its first network.
func (p *Plan) setFirstNetwork(name string, settings *network.EndpointSettings) {
	p.Create.HostConfig.NetworkMode = container.NetworkMode(name)
	p.Create.NetworkingConfig = &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{name: settings}}
}

// meshOptions sets the options of a task's endpoint on the mesh network. A container that is
// only on internal networks has no default route, unless clients of its published ports need
// responses. A container with a default route on a network of the engine uses that one.
func meshOptions(options map[string]string, t agent.Task, others []agent.Attachment) {
	ordinary := slices.ContainsFunc(others, func(a agent.Attachment) bool { return !a.Network.Internal })
	if t.HasGateway || len(others) > 0 && !ordinary && (t.Endpoint == nil || len(t.Endpoint.Ports) == 0) {
		options[netopt.NoGateway] = "true"
	}
	if protocol.UsesIngress(t.Endpoint) {
		options[netopt.Ingress] = "true"
	}
}

// interfaceOf returns the prefix for the interface name of a task's network i, where the mesh
// network comes after all others. The engine appends the first free number, in arbitrary order.
// So only the first network has the prefix "eth" and becomes eth0, and the next ones become
// eth10 and eth20.
func interfaceOf(i, others int) string {
	switch {
	case i == 0:
		return "eth"
	case i == others:
		return netopt.MeshInterface
	}
	return "eth" + strconv.Itoa(i)
}

// expose adds the published ports of the service to the exposed ports of the container.
func (p *Plan) expose(e *swarm.EndpointSpec) {
	if e == nil {
		return
	}
	for _, c := range e.Ports {
		port, ok := network.PortFrom(uint16(c.TargetPort), c.Protocol)
		if !ok {
			continue
		}
		if p.Create.Config.ExposedPorts == nil {
			p.Create.Config.ExposedPorts = network.PortSet{}
		}
		p.Create.Config.ExposedPorts[port] = struct{}{}
	}
}

// servedPorts returns the ports that labels of the service name for HTTP.
func servedPorts(labels map[string]string) *swarm.EndpointSpec {
	var out swarm.EndpointSpec
	for _, p := range label.HTTPPorts(labels) {
		out.Ports = append(out.Ports, swarm.PortConfig{TargetPort: uint32(p), Protocol: network.TCP})
	}
	return &out
}

func endpoint(t agent.Task, a agent.Attachment) (*network.EndpointSettings, error) {
	if len(a.Addrs) == 0 {
		return nil, fmt.Errorf("the task has no address on network %s", a.Network.Name)
	}
	asked := attachmentConfig(t, a.Network)
	options := map[string]string{}
	maps.Copy(options, asked.DriverOpts)
	options[netopt.Task] = t.Task.ID
	return &network.EndpointSettings{IPAMConfig: IPAM(a.Addrs), Aliases: asked.Aliases, DriverOpts: options}, nil
}

// IPAM returns the settings that give an endpoint these addresses.
func IPAM(addrs []netip.Prefix) *network.EndpointIPAMConfig {
	ipam := &network.EndpointIPAMConfig{}
	for _, a := range addrs {
		if a.Addr().Is4() {
			ipam.IPv4Address = a.Addr()
		} else {
			ipam.IPv6Address = a.Addr()
		}
	}
	return ipam
}

// attachmentConfig returns the settings in the spec for the task's endpoint on a network.
func attachmentConfig(t agent.Task, n protocol.Network) swarm.NetworkAttachmentConfig {
	for _, c := range t.Task.Spec.Networks {
		if c.Target == n.ID || c.Target == n.Name {
			return c
		}
	}
	return swarm.NetworkAttachmentConfig{}
}

// engineNetwork connects a container that has no cluster addresses: to host, none or bridge, or
// to node-local networks.
func (p *Plan) engineNetwork(t agent.Task) error {
	mode := ""
	for _, c := range t.Task.Spec.Networks {
		switch c.Target {
		case network.NetworkHost, network.NetworkNone:
			if mode != "" {
				return fmt.Errorf("networks %s and %s cannot be used together", mode, c.Target)
			}
			mode = c.Target
		default:
			if err := checkKnown(t, c.Target); err != nil {
				return err
			}
		}
	}
	switch {
	case protocol.UsesIngress(t.Endpoint) && t.OnBridge(): // a leader of an earlier version has allocated the task
		return errors.New("the task has no address on the ingress network, which its published ports need")
	case mode == "" && len(t.Local) == 0 && !t.OnBridge():
		return errors.New("the task has no network")
	case mode == "":
		p.addLocalNetworks(t)
	case len(t.Local) > 0 || t.OnBridge():
		return fmt.Errorf("network %s and other networks cannot be used together", mode)
	default:
		p.Create.HostConfig.NetworkMode = container.NetworkMode(mode)
	}
	if mode == "" {
		p.Publish(protocol.HostPorts(t.Endpoint))
	}
	return nil
}

// Publish maps ports of the host, on all its addresses. The engine publishes them on its own
// networks.
func (p *Plan) Publish(ports []swarm.PortConfig) {
	p.expose(&swarm.EndpointSpec{Ports: ports})
	for _, c := range ports {
		port, ok := network.PortFrom(uint16(c.TargetPort), c.Protocol)
		if !ok {
			continue
		}
		if p.Create.HostConfig.PortBindings == nil {
			p.Create.HostConfig.PortBindings = network.PortMap{}
		}
		var b network.PortBinding
		if c.PublishedPort != 0 {
			b.HostPort = fmt.Sprint(c.PublishedPort)
		}
		p.Create.HostConfig.PortBindings[port] = append(p.Create.HostConfig.PortBindings[port], b)
	}
}

// addLocalNetworks connects the container to the node-local networks of its task and to the default
// bridge. On the former, the engine's DNS server resolves the service names of Swarm to the tasks on this node.
func (p *Plan) addLocalNetworks(t agent.Task) {
	for _, n := range t.Local {
		asked := attachmentConfig(t, n)
		p.connect(n.Name, &network.EndpointSettings{
			DriverOpts: asked.DriverOpts, Aliases: slices.Concat([]string{t.ServiceName, "tasks." + t.ServiceName}, asked.Aliases),
		})
	}
	if t.OnBridge() { // it has no names
		p.connect(network.NetworkBridge, &network.EndpointSettings{DriverOpts: attachmentConfig(t, protocol.Network{Name: network.NetworkBridge}).DriverOpts})
	}
}

// connect connects the container to a network of the engine.
func (p *Plan) connect(name string, settings *network.EndpointSettings) {
	if p.Create.NetworkingConfig == nil {
		p.setFirstNetwork(name, settings)
		return
	}
	p.Connect = append(p.Connect, Connection{Network: name, Settings: settings})
}

// MeshBesideBridge reports whether a task on the default bridge needs its default route on the mesh network, for published ports.
func MeshBesideBridge(t agent.Task) bool {
	return t.OnBridge() && !t.HasGateway && len(t.Attachments) > 0
}
