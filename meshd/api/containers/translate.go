package containers

import (
	"encoding/json"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Networks of the swarm have other IDs in the engine. Clients use the IDs in a container's inspection to look up its
// networks, so meshd replaces them by the IDs of the swarm. Workers have no store and find them in the labels of the
// engine's networks.

// translateNetworks replaces the names and IDs in a container's list of networks by those of the swarm. It removes the
// ingress network if there are others, because containers are not on it in Docker. Tasks with ports in mode ingress are
// the exception (published).
func translateNetworks(list []byte, networks map[string]engine.MeshNetwork, published bool) []byte {
	var all map[string]json.RawMessage
	if json.Unmarshal(list, &all) != nil {
		return list
	}
	for _, name := range slices.Collect(maps.Keys(all)) {
		settings := all[name]
		var endpoint struct{ NetworkID string }
		if json.Unmarshal(settings, &endpoint) != nil {
			continue
		}
		n, inSwarm := networks[endpoint.NetworkID]
		if endpoint.NetworkID == "" { // the container has never run
			n, inSwarm = engine.MeshNetworkNamed(networks, name)
		}
		switch {
		case !inSwarm:
		case n.Mesh && !published && len(all) > 1:
			delete(all, name)
		default:
			settings = wire.Splice(settings, "NetworkID", func([]byte) []byte { return wire.Encoded(n.ID) })
			delete(all, name)
			if _, taken := all[protocol.ClusterName(name, n.ID)]; !taken {
				name = protocol.ClusterName(name, n.ID)
			}
			all[name] = hideReservedIPv4(wire.Splice(settings, "DriverOpts", hideOptions))
		}
	}
	return wire.Encoded(all)
}

// hideOptions removes meshd's own options from those of an endpoint.
func hideOptions(options []byte) []byte {
	var all map[string]string
	if json.Unmarshal(options, &all) != nil {
		return options
	}
	for name := range all {
		if strings.HasPrefix(name, netopt.Prefix) {
			delete(all, name)
		}
	}
	if len(all) == 0 {
		return []byte("null")
	}
	return wire.Encoded(all)
}

// hideReservedIPv4 removes IPv4 addresses of the reserved range 240.0.0.0/4. Older engines do not support networks without
// IPv4, so meshd uses subnets of this range for them.
func hideReservedIPv4(body []byte) []byte {
	return reservedIPv4.ReplaceAll(body, []byte(`"$1":""`))
}

var reservedIPv4 = regexp.MustCompile(`"(IPAddress|Gateway)":"2(4\d|5[0-5])\.\d+\.\d+\.\d+"`)

// translateInspection adds the ports on networks of the swarm to the inspection of a container, and replaces the engine's
// names and IDs of these networks.
func translateInspection(body []byte, info portInfo, networks map[string]engine.MeshNetwork) []byte {
	var c struct {
		State           struct{ Running bool }
		NetworkSettings networkSettings
	}
	_ = json.Unmarshal(body, &c) // readPortInfo has already decoded body without an error
	ipv6, onMesh := c.NetworkSettings.onMesh(networks)
	return wire.Splice(hideResolvers(translateMode(body, networks), networks), "NetworkSettings", func(settings []byte) []byte {
		if onMesh && c.State.Running {
			settings = wire.Splice(settings, "Ports", func(ports []byte) []byte {
				if len(ports) > len("null") { // a network of the engine publishes them
					return ports
				}
				return wire.Encoded(info.ports(ipv6))
			})
		}
		return wire.Splice(settings, "Networks", func(list []byte) []byte { return translateNetworks(list, networks, info.published) })
	})
}

// translateMode replaces the engine's name of a network in the network mode of a container.
func translateMode(container []byte, networks map[string]engine.MeshNetwork) []byte {
	return wire.Splice(container, "HostConfig", func(host []byte) []byte {
		return wire.Splice(host, "NetworkMode", func(mode []byte) []byte {
			var name string
			_ = json.Unmarshal(mode, &name) // otherwise no network has it
			if n, found := engine.MeshNetworkNamed(networks, name); found {
				return wire.Encoded(n.Name())
			}
			return mode
		})
	})
}

// hideResolvers removes the name servers that meshd gives to a container on internal networks. A copy would keep them as the user's.
func hideResolvers(container []byte, networks map[string]engine.MeshNetwork) []byte {
	isOurs := func(server netip.Addr) (ours bool) {
		for _, n := range networks {
			ours = ours || n.Mesh && slices.ContainsFunc(n.IPAM.Config, func(c network.IPAMConfig) bool { return c.Gateway == server })
		}
		return ours
	}
	return wire.Splice(container, "HostConfig", func(host []byte) []byte {
		return wire.Splice(host, "Dns", func(list []byte) []byte {
			var servers []netip.Addr
			if json.Unmarshal(list, &servers) != nil || len(servers) == 0 || len(slices.DeleteFunc(servers, isOurs)) > 0 {
				return list
			}
			return []byte("null")
		})
	})
}

// networkSettings contains the networks of a container, as in its inspection and in lists.
type networkSettings struct {
	Networks map[string]struct{ NetworkID, GlobalIPv6Address string }
}

// onMesh reports whether the container is on the ingress network, and whether it has an IPv6 address there.
func (s networkSettings) onMesh(networks map[string]engine.MeshNetwork) (ipv6, connected bool) {
	for _, n := range s.Networks {
		if networks[n.NetworkID].Mesh {
			return n.GlobalIPv6Address != "", true
		}
	}
	return false, false
}
