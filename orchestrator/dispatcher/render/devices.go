package render

import (
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// VPN returns the devices as a node gets them. It leaves out those whose credential was removed in the moment in which they were added.
func VPN(v *store.View, node string) (out protocol.VPN) {
	g := v.Gateway()
	if g == nil {
		return out
	}
	entry := slices.Contains(v.Entries(), v.Node(node))
	if out.Gateway = g.Gateway; !entry {
		out.PrivateKey = nil
	}
	for _, stored := range v.Devices() {
		d := stored.Device
		if !entry {
			d.PublicKey = nil
		}
		if len(stored.Credentials) == 0 || v.InForce(v.Credential(stored.Credentials[0]), time.Time{}) { // nodes know when it expires
			out.Devices = append(out.Devices, d)
		}
	}
	return out
}

// DeviceNetworks returns the IDs of the networks that a node needs as the entry of devices.
func DeviceNetworks(v *store.View, vpn protocol.VPN) (ids []string) {
	if vpn.PrivateKey == nil {
		return nil
	}
	stacks := map[string]bool{}
	add := func(n *store.Network) {
		if n != nil && !n.NodeLocal() {
			ids = append(ids, n.ID)
		}
	}
	for _, d := range vpn.Devices {
		for _, name := range d.Stacks {
			stacks[name] = true
		}
		for _, name := range d.Networks {
			add(v.NetworkByName(name))
		}
	}
	for name := range stacks {
		for _, s := range v.ServicesOf(name) {
			for _, a := range s.Active().TaskTemplate.Networks {
				add(v.Network(a.Target))
			}
		}
	}
	return ids
}
