// Package view converts objects of the store to Docker's API types. All functions are pure.
package view

import (
	"cmp"
	"maps"
	"net/netip"
	"strconv"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
)

// OptionVNIs is the network option in which Docker returns a network's VNI.
const OptionVNIs = "com.docker.network.driver.overlay.vxlanid_list"

// Network returns a network of the swarm in the format that the engine uses for its own networks.
func Network(n *store.Network) network.Network {
	out := network.Network{
		Name: n.Spec.Name, ID: n.ID, Created: n.CreatedAt, Scope: "swarm", Driver: store.DriverOverlay,
		EnableIPv4: n.IPv4Enabled(), EnableIPv6: n.Spec.IPv6Enabled, Internal: n.Spec.Internal,
		Attachable: n.Spec.Attachable, Ingress: n.Spec.Ingress,
		IPAM: network.IPAM{Driver: "default"}, Options: map[string]string{}, Labels: wire.OrEmpty(n.Spec.Labels),
	}
	if d := n.Spec.DriverConfiguration; d != nil {
		maps.Copy(out.Options, d.Options)
	}
	if n.NodeLocal() {
		out.Driver = n.Spec.DriverConfiguration.Name
	}
	if n.Spec.ConfigFrom != nil {
		out.ConfigFrom = *n.Spec.ConfigFrom
	}
	if n.VNI != 0 && out.Options[OptionVNIs] == "" { // Ansible recreates a network whose options read back changed
		out.Options[OptionVNIs] = strconv.FormatUint(uint64(n.VNI), 10)
	}
	ipam := n.IPAMOptions
	if ipam == nil {
		ipam = n.Spec.IPAMOptions
	}
	if ipam != nil {
		out.IPAM.Driver, out.IPAM.Options = cmp.Or(ipam.Driver.Name, "default"), ipam.Driver.Options
		for _, c := range ipam.Configs {
			config := network.IPAMConfig{Subnet: c.Subnet, IPRange: c.Range, Gateway: c.Gateway}
			for name, a := range n.Aux {
				if c.Subnet.Contains(a) {
					if config.AuxAddress == nil {
						config.AuxAddress = map[string]netip.Addr{}
					}
					config.AuxAddress[name] = a
				}
			}
			out.IPAM.Config = append(out.IPAM.Config, config)
		}
	}
	return out
}

// PredefinedNetwork returns one of the engine's predefined networks, such as "host", as a network of the swarm.
func PredefinedNetwork(name string) network.Inspect {
	driver := name
	if name == network.NetworkNone {
		driver = "null"
	}
	return network.Inspect{
		Network: network.Network{
			Name: name, ID: name, Scope: "swarm", Driver: driver, EnableIPv4: true,
			IPAM: network.IPAM{Driver: "default"}, Options: map[string]string{}, Labels: map[string]string{},
		},
		Containers: map[string]network.EndpointResource{},
	}
}
