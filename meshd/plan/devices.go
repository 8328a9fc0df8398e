package plan

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/vpn"
	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/overlay/wireguard"
)

// This file has what all nodes do for devices. gateway.go has what only their entry does.

// devices are the devices on this node's networks.
type devices struct {
	Input
	nodes map[string]node
	parts map[string]*part
	// on has those that reach something on a network, by its ID.
	on map[string][]*protocol.Device
	// entry is the ID of the node with the gateway, and entries has all that may get it.
	entry   string
	entries []string
}

func devicesOf(in Input, nodes map[string]node, parts map[string]*part) devices {
	if len(in.VPN.Devices) == 0 {
		return devices{}
	}
	d := devices{Input: in, nodes: nodes, parts: parts, on: map[string][]*protocol.Device{}, entry: in.VPN.Entry}
	for _, n := range in.Networks {
		if n.Ingress {
			if addr, err := netip.ParseAddr(in.VPN.Entry); err == nil {
				d.entry, _ = gatewayOf(in, "", addr)
			}
			d.entries = in.VPN.Entries(in.Settings.Floating)
			continue
		}
		for i := range in.VPN.Devices {
			if scopesOf(&in.VPN.Devices[i], parts[n.ID]) != nil {
				d.on[n.ID] = append(d.on[n.ID], &in.VPN.Devices[i])
			}
		}
	}
	return d
}

func (d devices) addTo(out *Output) {
	if d.on == nil {
		return
	}
	for i, n := range out.Overlay.Networks {
		if d.on[n.ID] != nil {
			d.addRange(&out.Overlay.Networks[i])
		}
	}
	for _, a := range d.Tasks {
		d.addNames(a, out.DNS.Clients)
	}
	shutsDown := func(n protocol.Node) bool { return n.ID == d.Self && n.Stopping } // removals do not wait for such a node
	if d.entry == d.Self && len(d.VPN.PrivateKey) == len(wireguard.Key{}) && !slices.ContainsFunc(d.Nodes, shutsDown) {
		addGateway(d, out)
	}
}

// addRange routes the addresses of devices to the entry. The standbys are members, so that encrypted sessions with them exist in time.
func (d devices) addRange(n *overlay.Network) {
	r := overlay.Range{Prefix: d.VPN.Range.Devices(), Routers: []string{vpn.Task}, Parts: d.partsOn(n.ID)}
	if at := d.nodes[d.entry]; d.entry == d.Self {
		r.Via = d.VPN.Range.Gateway()
	} else if at.DataAddr.IsValid() && at.state != nodeReplaced {
		r.Via, r.Node = d.VPN.Range.Gateway(), at.DataAddr
	}
	n.Ranges = append(n.Ranges, r)
	for _, id := range d.entries {
		n.Members = append(n.Members, d.nodes[id].DataAddr)
	}
}

// partsOn returns the parts of the range that containers route through a network. They leave out the devices that a local task reaches only
// through another one.
func (d devices) partsOn(network string) []netip.Prefix {
	beside, isOwn := map[string]bool{}, map[netip.Addr]bool{}
	for _, a := range d.Tasks {
		all := a.Task.NetworksAttachments
		if slices.ContainsFunc(all, func(at swarm.NetworkAttachment) bool { return at.Network.ID == network }) {
			for _, at := range all {
				beside[at.Network.ID] = true
			}
		}
	}
	for id := range beside {
		for _, device := range d.on[id] {
			isOwn[device.Addr] = isOwn[device.Addr] || id == network
		}
	}
	if !slices.Contains(slices.Collect(maps.Values(isOwn)), false) {
		return nil
	}
	var out []netip.Prefix
	for _, device := range d.on[network] {
		out = append(out, netip.PrefixFrom(device.Addr, device.Addr.BitLen()))
	}
	return out
}

// addNames lets a task resolve the devices that it may call.
func (d devices) addNames(a protocol.Assignment, clients map[netip.Addr]dns.Client) {
	var names map[string][]netip.Addr
	for _, at := range a.Task.NetworksAttachments {
		if len(at.Addresses) > 0 && names == nil {
			names = clients[at.Addresses[0].Addr()].Names
		}
	}
	for _, at := range a.Task.NetworksAttachments {
		for _, device := range d.on[at.Network.ID] {
			if device.Inbound && names != nil && device.Reaches(a.Service.Labels[store.StackLabel], d.parts[at.Network.ID].from.Name) {
				names[device.Name+wellknown.DeviceSuffix] = []netip.Addr{device.Addr}
			}
		}
	}
}

// addWorkloads gives each device an identity of its own. The routes let the gateway report errors, and keep wider routers off the range.
func (d devices) addWorkloads(all workloads) (routes []policy.Route) {
	for _, n := range d.Networks {
		if d.on[n.ID] != nil {
			routes = append(routes, policy.Route{VNI: n.VNI, Prefix: d.VPN.Range.Devices(), Via: d.VPN.Range.Gateway()})
		}
		for _, device := range d.on[n.ID] {
			w := all.of(protocol.Endpoint{Workload: &policy.Workload{ID: device.ID, Kind: policy.Device, Name: device.Name}})
			w.Addresses = append(w.Addresses, policy.Address{VNI: n.VNI, Addr: device.Addr, Task: device.ID, Local: d.entry == d.Self})
		}
	}
	return routes
}
