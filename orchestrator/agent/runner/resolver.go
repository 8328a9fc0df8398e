package runner

import (
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// onlyInternal reports whether a task has no way out of its networks. The engine's DNS server runs
// in every container and forwards queries to a resolver on the host's loopback interface from the
// host, so that they would carry data out. If it forwards them to ours, they are refused.
func onlyInternal(t agent.Task) bool {
	return len(t.Attachments) > 1 && !t.WayOut && !t.OnBridge() &&
		!slices.ContainsFunc(t.Attachments[1:], func(a agent.Attachment) bool { return !a.Network.Internal })
}

// gateways returns the addresses of the mesh network at which the node's DNS server listens.
func gateways(mesh protocol.Network) []netip.Addr {
	var out []netip.Addr
	for _, s := range mesh.Subnets {
		out = append(out, s.Gateway)
	}
	return out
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
