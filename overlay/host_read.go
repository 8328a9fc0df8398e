package overlay

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wellknown"
)

// defaultMTU is Ethernet's, for a node without an underlay yet.
const defaultMTU = 1500

func (k *linuxKernel) host(s State, fresh bool) (hostInfo, error) {
	devices, err := k.Netlink.Devices()
	if err != nil {
		return hostInfo{}, err
	}
	host := hostInfo{mtu: defaultMTU, admit: k.cfg.Admit, wireguard: map[string]wgDevice{}, ports: k.portsOf(devices)}
	if k.redirect == nil {
		k.redirect = new(k.cfg.Admit && firewall.CanRedirect())
	}
	host.redirect = *k.redirect
	for _, d := range devices {
		switch {
		case d.Name == link.VXLANName && d.Up && d.VXLANPort == s.VXLANPort:
			host.tunnel = d.Index
		case d.Name == link.GatewayName:
			host.gateway = d.Index
		case d.WireGuard:
			host.wireguard[d.Name] = wgDevice{ifindex: d.Index}
		case d.Name == "lo":
			host.loopback = d.Index
		case !d.Ethernet && d.Silent && !d.Managed(): // they need no address of their own
			host.layer3 = append(host.layer3, d.Index)
		}
	}
	return host, errors.Join(readRouting(&host), k.underlay(&host, devices, s.Local, fresh), k.firewall(&host, fresh),
		k.policies(&host, s, fresh), k.pathsTo(&host, devices, s.Peers, fresh))
}

// underlay finds the devices with an address of the node, and the MTU: that of the device
// with the local address, or else of the default route.
func (k *linuxKernel) underlay(host *hostInfo, devices map[int]link.Device, local netip.Addr, fresh bool) error {
	if wellknown.IsInside(local) { // it only names the node
		local = netip.Addr{}
	}
	if fresh || len(k.outside) == 0 || k.local != local {
		byAddr, byRoute, addressed, err := k.Netlink.Underlay(local)
		if err != nil {
			return err
		}
		k.local, k.outside, k.addressed = local, append(byAddr, byRoute...), addressed
		if source := link.SourceFor(local); source != k.source {
			k.source, k.paths = source, nil
		}
	}
	host.source = k.source
	if i := slices.IndexFunc(k.outside, func(index int) bool { return devices[index].Uplink() }); i >= 0 {
		host.mtu, host.inVPN = devices[k.outside[i]].MTU, !devices[k.outside[i]].Ethernet
	}
	for _, index := range slices.Concat(k.outside, k.addressed) {
		if d := devices[index]; d.Uplink() && d.Ethernet && !slices.Contains(host.underlay, index) {
			host.underlay = append(host.underlay, index)
			if d.Bridge {
				host.bridges = append(host.bridges, index)
			}
		}
	}
	return nil
}

// firewall reads what the host's packet filter does by default. There may be many rules, so it reuses the closed
// chains from the last call of read.
func (k *linuxKernel) firewall(host *hostInfo, fresh bool) (err error) {
	if fresh || k.forwarding == nil {
		k.forwarding = map[bool]firewall.Forwarding{}
		for _, v6 := range []bool{false, true} {
			if k.forwarding[v6], err = firewall.ForwardingOf(v6); err != nil {
				k.forwarding = nil
				return err
			}
		}
	}
	host.forwarding, host.forwarding6 = k.forwarding[false], k.forwarding[true]
	if host.keepFirewall = k.cfg.KeepFirewall; host.keepFirewall {
		return nil
	}
	k.noteFirewall(host)
	return nil
}

// noteFirewall adds what the last reading of the host's firewall has found.
func (k *linuxKernel) noteFirewall(host *hostInfo) {
	host.closed, host.deciding = k.Closed, k.Deciding
}

// pathsTo asks for the route to each new peer, or to all if fresh. One call takes some 10 us.
func (k *linuxKernel) pathsTo(host *hostInfo, devices map[int]link.Device, peers []Peer, fresh bool) error {
	known := k.paths
	if fresh {
		known = nil
	}
	host.paths = make(map[netip.Addr]link.Path, len(peers))
	for _, p := range peers {
		path, ok := known[p.Addr]
		if !ok && p.Addr.IsValid() {
			var err error
			path, ok, err = k.Netlink.PathTo(host.source, p.underlay(), devices)
			if err != nil {
				return err
			}
		}
		if !ok {
			continue
		}
		host.paths[p.Addr] = path
		if fresh && host.acceptsDirect(p) {
			if err := k.Netlink.Resolve(link.Neighbour{Ifindex: path.Ifindex, Addr: p.Addr}); err != nil {
				return err
			}
		}
	}
	k.paths = host.paths
	err := k.learnMACs(host, peers)
	host.macs = maps.Clone(k.macs)
	return err
}

// learnMACs remembers the MAC addresses of new peers on the link with an IPv6 address.
func (k *linuxKernel) learnMACs(host *hostInfo, peers []Peer) error {
	var unknown []link.Neighbour
	for _, p := range peers {
		if _, known := k.macs[p.Addr]; !known && is6(p.Addr) && host.acceptsDirect(p) {
			unknown = append(unknown, link.Neighbour{Ifindex: host.paths[p.Addr].Ifindex, Addr: p.Addr})
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	neighbours, err := k.Netlink.KnownNeighbours(unknown...)
	for _, n := range unknown {
		if mac, ok := neighbours[n]; ok {
			k.learnMAC(n, mac)
		}
	}
	return err
}

// learnMAC remembers the MAC address of a peer with an IPv6 address, also while the kernel
// has forgotten the neighbour.
func (k *linuxKernel) learnMAC(n link.Neighbour, mac [6]byte) {
	if !is6(n.Addr) {
		return
	}
	if k.macs == nil {
		k.macs = map[netip.Addr]datapath.MAC{}
	}
	k.macs[n.Addr] = mac
}

func (k *linuxKernel) read(host *hostInfo) (object.Set, error) {
	current, err := k.Read(host.hookDevices(), func(alias string) (string, bool) {
		a, ok := k.attachmentIn(alias)
		return a.ID, ok
	})
	if err == nil && !host.keepFirewall {
		k.noteFirewall(host)
	}
	return current, err
}

// hookDevices returns the indexes of all devices that may have a program.
func (h hostInfo) hookDevices() []int {
	indexes := slices.Concat([]int{h.tunnel, h.loopback}, h.underlay, h.layer3)
	for _, p := range h.ports {
		indexes = append(indexes, p.ifindex)
	}
	for _, d := range h.wireguard {
		indexes = append(indexes, d.ifindex)
	}
	return slices.DeleteFunc(indexes, func(index int) bool { return index == 0 })
}

// readRouting reads for which IP versions the host forwards for reasons of its own.
func readRouting(host *hostInfo) error {
	host.routes = map[bool]bool{}
	for _, v6 := range []bool{false, true} {
		f, err := link.ForwardingOf(v6)
		if err != nil {
			return err
		}
		host.routes[v6] = f == link.ForwardingHost
	}
	return nil
}
