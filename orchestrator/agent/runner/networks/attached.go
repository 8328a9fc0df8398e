package networks

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// The functions below handle containers that users have connected to cluster networks. The
// endpoint option mesh.task holds the ID of the attachment, so no state is kept here.

// Attached implements agent.Engine.
func (m *Manager) Attached(ctx context.Context) ([]protocol.Attached, <-chan struct{}, error) {
	ids, gateways, err := m.clusterNetworks(ctx)
	if err != nil {
		return nil, m.changed, err
	}
	list, err := m.engine.Containers(ctx, nil)
	if err != nil {
		return nil, m.changed, err
	}
	var out []protocol.Attached
	for _, c := range list {
		if !onAny(c, ids) {
			continue
		}
		if task, err := m.engine.IsTask(ctx, c); task || err != nil {
			if err != nil {
				return nil, m.changed, err
			}
			continue
		}
		res, err := m.engine.API().ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, m.changed, engine.Classify(err)
		}
		if a, ok := attachedContainer(res.Container, ids); ok {
			a.Beside = a.Beside || hasOwnServers(res.Container, gateways)
			if a.Labels, err = m.policyLabels(ctx, c); err != nil {
				return nil, m.changed, err
			}
			out = append(out, a)
		}
	}
	if ignored := limitPorts(out); len(ignored) > 0 {
		m.portWarning.Do(func() {
			m.log.Warn("published ports of containers ignored", "containers", ignored, "limit", protocol.MaxAttachedPorts)
		})
	}
	slices.SortFunc(out, func(a, b protocol.Attached) int { return strings.Compare(a.TaskID, b.TaskID) })
	return out, m.changed, nil
}

// limitPorts removes the ports of containers with which all together would have more than managers
// accept of a node, and returns the names of these containers. Managers would ignore the ports, too,
// but reject a report with several times as many. The engine lists new containers first, and old ones
// keep their ports.
func limitPorts(all []protocol.Attached) (ignored []string) {
	left := protocol.MaxAttachedPorts
	for i, c := range slices.Backward(all) {
		if len(c.Ports) > left {
			ignored = append(ignored, c.Name)
			all[i].Ports = nil
			continue
		}
		left -= len(c.Ports)
	}
	return ignored
}

// clusterNetworks returns the IDs of the cluster networks that exist on the engine, by the
// engine's name, and their gateways.
func (m *Manager) clusterNetworks(ctx context.Context) (ids map[string]string, gateways []netip.Addr, err error) {
	res, err := m.engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	if err != nil {
		return nil, nil, engine.Classify(err)
	}
	ids = map[string]string{}
	for _, n := range res.Items {
		if n.Driver == m.cfg.Driver {
			ids[n.Name] = n.Labels[netopt.Network]
			for _, c := range n.IPAM.Config {
				gateways = append(gateways, c.Gateway)
			}
		}
	}
	return ids, gateways, nil
}

func onAny(c container.Summary, networks map[string]string) bool {
	if c.NetworkSettings == nil {
		return false
	}
	for name := range c.NetworkSettings.Networks {
		if networks[name] != "" {
			return true
		}
	}
	return false
}

// attachedContainer returns a container as it is reported to the managers. It returns false if
// the container has no attachment, because it was connected without asking meshd.
func attachedContainer(c container.InspectResponse, networks map[string]string) (protocol.Attached, bool) {
	out := protocol.Attached{ContainerID: c.ID, Name: strings.TrimPrefix(c.Name, "/")}
	if c.State != nil {
		out.Running = c.State.Running
	}
	if c.NetworkSettings == nil {
		return out, false
	}
	out.Beside = onNamedNetwork(c, networks)
	for name, e := range c.NetworkSettings.Networks {
		id := networks[name]
		out.HasGateway = out.HasGateway || id == "" && e != nil && (e.Gateway.IsValid() || e.IPv6Gateway.IsValid())
		if id == "" || e == nil || e.DriverOpts[netopt.Task] == "" {
			continue
		}
		out.TaskID = e.DriverOpts[netopt.Task]
		out.Networks = append(out.Networks, protocol.AttachedTo{
			ID: id, Name: name, Addrs: addressesOf(e),
			Aliases: slices.DeleteFunc(slices.Clone(e.Aliases), func(a string) bool { return strings.HasPrefix(c.ID, a) }),
		})
	}
	slices.SortFunc(out.Networks, func(a, b protocol.AttachedTo) int { return strings.Compare(a.ID, b.ID) })
	if c.HostConfig != nil && !out.HasGateway { // otherwise the engine publishes them
		out.Ports = portsOf(c.HostConfig.PortBindings)
	}
	return out, out.TaskID != ""
}

// addressesOf returns the configured addresses, which are the only ones of a container that
// does not run. The managers know the prefix lengths.
func addressesOf(e *network.EndpointSettings) []netip.Prefix {
	var out []netip.Prefix
	if e.IPAMConfig == nil {
		return nil
	}
	for _, a := range []netip.Addr{e.IPAMConfig.IPv4Address, e.IPAMConfig.IPv6Address} {
		if a.IsValid() {
			out = append(out, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	return out
}

func portsOf(bindings network.PortMap) []swarm.PortConfig {
	var out []swarm.PortConfig
	for port, hosts := range bindings {
		for _, h := range hosts {
			number, err := strconv.ParseUint(h.HostPort, 10, 16)
			if err != nil || number == 0 {
				continue
			}
			out = append(out, swarm.PortConfig{
				Protocol: port.Proto(), TargetPort: uint32(port.Num()), PublishedPort: uint32(number), PublishMode: swarm.PortConfigPublishModeHost,
			})
		}
	}
	slices.SortFunc(out, func(a, b swarm.PortConfig) int {
		return strings.Compare(string(a.Protocol)+strconv.Itoa(int(a.PublishedPort)), string(b.Protocol)+strconv.Itoa(int(b.PublishedPort)))
	})
	return slices.CompactFunc(out, func(a, b swarm.PortConfig) bool { return a == b })
}

// Detach implements agent.Engine.
func (m *Manager) Detach(ctx context.Context, containerID, networkID string) error {
	ids, _, err := m.clusterNetworks(ctx)
	if err != nil {
		return err
	}
	for name, id := range ids {
		if id != networkID {
			continue
		}
		_, err := m.engine.API().NetworkDisconnect(ctx, name, client.NetworkDisconnectOptions{Container: containerID, Force: true})
		if err != nil && !errdefs.IsNotFound(err) {
			return engine.Classify(err)
		}
	}
	return nil
}

// RemoveNetworks disconnects all attached containers and removes the cluster's networks, because the node leaves its cluster.
func (m *Manager) RemoveNetworks(ctx context.Context) error {
	containers, _, err := m.Attached(ctx)
	errs := []error{err}
	for _, c := range containers {
		for _, n := range c.Networks {
			errs = append(errs, m.Detach(ctx, c.ContainerID, n.ID))
		}
	}
	m.mu.Lock()
	clear(m.requested)
	m.mu.Unlock()
	if err := m.PruneNetworks(ctx, nil); !errdefs.IsUnavailable(err) { // other containers may still use them
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// policyLabels returns the labels of a container about network policy. Those of its image grant nothing.
func (m *Manager) policyLabels(ctx context.Context, c container.Summary) (map[string]string, error) {
	labels := label.OfPolicy(c.Labels)
	if len(labels) == 0 {
		return nil, nil
	}
	image, err := m.engine.API().ImageInspect(ctx, c.ImageID)
	if err != nil && !errdefs.IsNotFound(err) {
		return nil, engine.Classify(err)
	}
	if image.Config == nil { // the image is gone, so any label may be from there
		return netpolicy.ContainerLabels(labels, labels), nil
	}
	return netpolicy.ContainerLabels(labels, image.Config.Labels), nil
}

// hasOwnServers reports whether a user has given the container name servers. If a gateway comes first, meshd has set it, and the engine
// would only pass queries back.
func hasOwnServers(c container.InspectResponse, gateways []netip.Addr) bool {
	return c.HostConfig != nil && len(c.HostConfig.DNS) > 0 && !slices.Contains(gateways, c.HostConfig.DNS[0])
}

// onNamedNetwork reports whether the container is on a network of the engine with its own DNS
// names, which are all except the default bridge.
func onNamedNetwork(c container.InspectResponse, clusterNetworks map[string]string) bool {
	for name := range c.NetworkSettings.Networks {
		if clusterNetworks[name] == "" && name != network.NetworkBridge {
			return true
		}
	}
	return false
}
