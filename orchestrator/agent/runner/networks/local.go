package networks

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Node-local cluster networks (protocol.Network.Local) are ordinary networks of the engine with one
// of its own drivers. The engine assigns the addresses and answers DNS queries there.

// clusterNetworkID returns the ID of the cluster network that an engine network belongs to, or
// "" if there is none.
func (m *Manager) clusterNetworkID(n network.Network) string {
	if n.Driver != m.cfg.Driver && n.Labels[netopt.Local] == "" {
		return ""
	}
	return n.Labels[netopt.Network]
}

// createLocal creates the engine's network for a node-local network.
func (m *Manager) createLocal(ctx context.Context, n protocol.Network, name string) error {
	options := localOptions(n)
	if from := n.Local.ConfigFrom; from != nil && from.Network != "" {
		if err := m.configure(ctx, &options, from.Network); err != nil {
			return fmt.Errorf("network %s: %w", n.Name, err)
		}
	}
	if _, err := m.engine.API().NetworkCreate(ctx, name, options); err != nil {
		return fmt.Errorf("cannot create network %s on the engine: %w", n.Name, engine.Classify(err))
	}
	return nil
}

// borrow returns the name of a network that tasks share with containers of Compose. meshd neither creates nor removes it.
func (m *Manager) borrow(ctx context.Context, name string) (string, error) {
	_, err := m.engine.API().NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	if errdefs.IsNotFound(err) {
		return "", fmt.Errorf(`the engine no longer has the network %s: create it again with "docker network create"`, name)
	}
	return name, engine.Classify(err)
}

func localOptions(n protocol.Network) client.NetworkCreateOptions {
	spec := n.Local
	o := client.NetworkCreateOptions{
		Driver: spec.DriverConfiguration.Name, Scope: "local", Internal: spec.Internal, Attachable: spec.Attachable,
		Options: spec.DriverConfiguration.Options, Labels: map[string]string{},
	}
	if spec.IPv6Enabled {
		o.EnableIPv6 = &spec.IPv6Enabled
	}
	if i := spec.IPAMOptions; i != nil {
		o.IPAM = &network.IPAM{Driver: i.Driver.Name, Options: i.Driver.Options}
		for _, c := range i.Configs {
			o.IPAM.Config = append(o.IPAM.Config, network.IPAMConfig{Subnet: c.Subnet, IPRange: c.Range, Gateway: c.Gateway})
		}
	}
	maps.Copy(o.Labels, spec.Labels)
	maps.Copy(o.Labels, map[string]string{netopt.Network: n.ID, netopt.Local: "true"})
	return o
}

// configure copies the settings of the node's configuration network. The engine could do that
// itself (ConfigFrom), but then it does not allow labels, which identify the networks of the
// cluster.
func (m *Manager) configure(ctx context.Context, o *client.NetworkCreateOptions, from string) error {
	res, err := m.engine.API().NetworkInspect(ctx, from, client.NetworkInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return engine.Classify(err)
	}
	config := res.Network
	if err != nil || !config.ConfigOnly {
		d, derr := m.info.Describe(ctx)
		if derr != nil {
			return derr
		}
		if err != nil {
			return fmt.Errorf("configuration network %s not found on node %s; create it there with \"docker network create --config-only\"", from, d.Hostname)
		}
		return fmt.Errorf("network %s on node %s is not a configuration network; create one with \"docker network create --config-only\"", from, d.Hostname)
	}
	if len(config.IPAM.Config) == 0 && config.IPAM.Driver == "default" {
		if config.IPAM.Config, err = m.subnetsOf(ctx, config.Network, o.Driver); err != nil {
			return fmt.Errorf("cannot read the subnets of configuration network %s: %w", from, engine.Classify(err))
		}
	}
	o.IPAM, o.Options = &config.IPAM, config.Options
	if config.EnableIPv6 {
		o.EnableIPv4, o.EnableIPv6 = &config.EnableIPv4, &config.EnableIPv6 // older engines ignore EnableIPv4
	}
	labels := maps.Clone(config.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	maps.Copy(labels, o.Labels)
	o.Labels = labels
	return nil
}

// subnetsOf reads the subnets of a configuration network from a temporary network, because Engine 29 reports only allocated ones.
func (m *Manager) subnetsOf(ctx context.Context, config network.Network, driver string) ([]network.IPAMConfig, error) {
	name := "mesh-config-" + config.ID
	_, err := m.engine.API().NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: driver, ConfigFrom: config.Name})
	if err != nil && !errdefs.IsConflict(err) { // an interrupted call leaves it behind
		return nil, err
	}
	res, err := m.engine.API().NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	if err == nil {
		_, err = m.engine.API().NetworkRemove(ctx, name, client.NetworkRemoveOptions{})
	}
	return res.Network.IPAM.Config, err
}

// hasUserContainers reports whether users have connected containers to a node-local network.
// Stopped containers count, because they need the network when they start again.
func (m *Manager) hasUserContainers(ctx context.Context, n network.Network) (bool, error) {
	if n.Labels[netopt.Local] == "" {
		return false, nil
	}
	on := client.Filters{}.Add("network", n.ID, n.Name) // a container that has never run only has the name
	list, err := m.engine.Containers(ctx, on)
	if err != nil {
		return false, err
	}
	for _, c := range list {
		if task, err := m.engine.IsTask(ctx, c); !task || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// gatewayPriority is the first API version in which an endpoint can ask for the default route.
const gatewayPriority = "1.48"

// CheckDefaultRoute returns an error if the engine would give the default route of a task with ingress ports to the bridge. Older
// engines prefer a network that has gateways of both IP versions, and otherwise choose by name.
func (m *Manager) CheckDefaultRoute(ctx context.Context, t agent.Task) error {
	if !containerspec.MeshBesideBridge(t) {
		return nil
	}
	version, err := m.engine.Version(ctx)
	if err != nil || !versions.LessThan(version, gatewayPriority) {
		return err
	}
	bridge, err := m.engine.API().NetworkInspect(ctx, network.NetworkBridge, client.NetworkInspectOptions{})
	if err != nil {
		return engine.Classify(err)
	}
	if bridge.Network.EnableIPv6 || len(t.Attachments[0].Addrs) < 2 {
		return errors.New("ports in mode ingress on network bridge need Docker Engine 28 or later, or IPv6 on the ingress network and none on the bridge; use mode host")
	}
	return nil
}
