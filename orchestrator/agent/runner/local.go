package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Node-local cluster networks (protocol.Network.Local) are ordinary networks of the engine with one
// of its own drivers. The engine assigns the addresses and answers DNS queries there.

// clusterNetworkID returns the ID of the cluster network that an engine network belongs to, or
// "" if there is none.
func (r *Runner) clusterNetworkID(n network.Network) string {
	if n.Driver != r.cfg.Driver && n.Labels[netopt.Local] == "" {
		return ""
	}
	return n.Labels[netopt.Network]
}

// createLocal finds or creates the engine's network for a node-local network, and returns its
// name on the engine.
func (r *Runner) createLocal(ctx context.Context, n protocol.Network) (string, error) {
	name, found, err := r.findNetwork(ctx, n)
	if err != nil || found {
		return name, err
	}
	options := localOptions(n)
	if from := n.Local.ConfigFrom; from != nil && from.Network != "" {
		if err := r.configure(ctx, &options, from.Network); err != nil {
			return "", fmt.Errorf("network %s: %w", n.Name, err)
		}
	}
	if _, err = r.engine().NetworkCreate(ctx, name, options); err != nil {
		return "", fmt.Errorf("cannot create network %s on the engine: %w", n.Name, convertError(err))
	}
	return name, nil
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
func (r *Runner) configure(ctx context.Context, o *client.NetworkCreateOptions, from string) error {
	res, err := r.engine().NetworkInspect(ctx, from, client.NetworkInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return convertError(err)
	}
	config := res.Network
	if err != nil || !config.ConfigOnly {
		d, derr := r.Describe(ctx)
		if derr != nil {
			return derr
		}
		if err != nil {
			return fmt.Errorf("configuration network %s not found on node %s; create it there with \"docker network create --config-only\"", from, d.Hostname)
		}
		return fmt.Errorf("network %s on node %s is not a configuration network; create one with \"docker network create --config-only\"", from, d.Hostname)
	}
	if len(config.IPAM.Config) == 0 && config.IPAM.Driver == "default" {
		if config.IPAM.Config, err = r.subnetsOf(ctx, config.Network, o.Driver); err != nil {
			return fmt.Errorf("cannot read the subnets of configuration network %s: %w", from, convertError(err))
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
func (r *Runner) subnetsOf(ctx context.Context, config network.Network, driver string) ([]network.IPAMConfig, error) {
	name := "mesh-config-" + config.ID
	_, err := r.engine().NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: driver, ConfigFrom: config.Name})
	if err != nil && !errdefs.IsConflict(err) { // an interrupted call leaves it behind
		return nil, err
	}
	res, err := r.engine().NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	if err == nil {
		_, err = r.engine().NetworkRemove(ctx, name, client.NetworkRemoveOptions{})
	}
	return res.Network.IPAM.Config, err
}

// replaceFormer removes the engine's network of a removed cluster network that had the same
// name as n. It keeps a node-local network that users have connected containers to, because
// nobody disconnects them.
func (r *Runner) replaceFormer(ctx context.Context, n protocol.Network, former network.Network) (stays bool, err error) {
	if stays, err = r.hasUserContainers(ctx, former); stays || err != nil {
		return stays, err
	}
	return false, r.removeFormer(ctx, n, former)
}

// hasUserContainers reports whether users have connected containers to a node-local network.
// Stopped containers count, because they need the network when they start again.
func (r *Runner) hasUserContainers(ctx context.Context, n network.Network) (bool, error) {
	if n.Labels[netopt.Local] == "" {
		return false, nil
	}
	on := client.Filters{}.Add("network", n.ID, n.Name) // a container that has never run only has the name
	res, err := r.engine().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: on})
	if err != nil {
		return false, convertError(err)
	}
	for _, c := range res.Items {
		if task, err := r.isTask(ctx, c); !task || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// addLocalNetworks connects the container to the node-local networks of its task and to the default
// bridge. On the former, the engine's DNS server resolves the service names of Swarm to the tasks on this node.
func (p *plan) addLocalNetworks(t agent.Task) {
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
func (p *plan) connect(name string, settings *network.EndpointSettings) {
	if p.Create.NetworkingConfig == nil {
		p.setFirstNetwork(name, settings)
		return
	}
	p.Connect = append(p.Connect, connection{Network: name, Settings: settings})
}

// meshBesideBridge reports whether a task on the default bridge needs its default route on the mesh network, for published ports.
func meshBesideBridge(t agent.Task) bool { return t.OnBridge() && !t.WayOut && len(t.Attachments) > 0 }

// gatewayPriority is the first API version in which an endpoint can ask for the default route.
const gatewayPriority = "1.48"

// checkDefaultRoute returns an error if the engine would give the default route of such a task to the bridge. Older engines prefer a
// network that has gateways of both IP versions, and otherwise choose by name.
func (r *Runner) checkDefaultRoute(ctx context.Context, t agent.Task) error {
	if !meshBesideBridge(t) {
		return nil
	}
	version, err := r.version(ctx)
	if err != nil || !older(version, gatewayPriority) {
		return err
	}
	bridge, err := r.engine().NetworkInspect(ctx, network.NetworkBridge, client.NetworkInspectOptions{})
	if err != nil {
		return convertError(err)
	}
	if bridge.Network.EnableIPv6 || len(t.Attachments[0].Addrs) < 2 {
		return errors.New("ports in mode ingress on network bridge need Docker Engine 28 or later, or IPv6 on the ingress network and none on the bridge; use mode host")
	}
	return nil
}
