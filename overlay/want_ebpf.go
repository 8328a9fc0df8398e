package overlay

import (
	"encoding/binary"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/object"
)

// wantEBPF returns the objects of DriverEBPF beside commonDevices.
func wantEBPF(s State, host hostInfo) object.Set {
	w := make(object.Set, len(s.Endpoints)+len(s.Peers)+8*len(host.ports)+16)
	wantMasquerade(w, s)
	wantAddresses(w, s)
	wantRemoteRanges(w, s)
	wantDirect(w, s, host)
	wantOutput(w, s, host)
	wantInside(w, s, host)
	wantEncryption(w, s, host)
	wantAccept(w, s, host)
	wantOpen(w, s, host)
	for _, p := range host.ports {
		wantEBPFPort(w, s, p)
		w[object.MTU{ID: p.ID}] = attachmentMTU(s, host, p.Attachment)
	}
	if host.active {
		w[object.TunnelMTU{}] = innerMTU(s, host, s.mesh())
		wantPrograms(w, s, host)
	}
	if host.active && s.Local.IsValid() {
		w[object.Self{}] = datapath.Self{MAC: nodeMAC(s.Local)}
	}
	if host.active && host.source.IsValid() {
		w[object.OuterSource{}] = datapath.AddrOf(host.source)
	}
	if host.active && host.inVPN {
		switchOn(w, datapath.SwitchChecksum)
	}
	wantUntracked(w, s, host)
	wantSender(w, s, host)
	return w
}

// wantPrograms adds the programs on the node's own devices, and their settings.
func wantPrograms(w object.Set, s State, host hostInfo) {
	if host.tunnel != 0 {
		settings := datapath.Settings{VXLANIfindex: uint32(host.tunnel), RouterMAC: routerMAC()}
		binary.BigEndian.PutUint16(settings.VXLANPort[:], s.VXLANPort)
		w[object.Settings{}] = settings
		w[object.Hook{Hook: datapath.Hook{Program: datapath.Tunnel, Ifindex: host.tunnel}}] = object.Present{}
	}
	for _, slot := range datapath.Slots() {
		w[object.Slot{Slot: slot}] = object.Present{}
	}
	for _, index := range host.underlay {
		w[object.Hook{Hook: datapath.Hook{Program: datapath.Underlay, Ifindex: index}}] = object.Present{}
		w[object.Hook{Hook: datapath.Hook{Program: datapath.Egress, Ifindex: index}}] = object.Present{}
	}
	for _, index := range host.layer3 {
		w[object.Hook{Hook: datapath.Hook{Program: datapath.Layer3, Ifindex: index}}] = object.Present{}
	}
	if host.loopback != 0 {
		w[object.Hook{Hook: datapath.Hook{Program: datapath.Local, Ifindex: host.loopback}}] = object.Present{}
	}
	wantScrubbed(w, host)
}

// wantScrubbed adds the devices whose packets the node's stack may have handled before a program sees them (datapath/bpf/scrub.h).
// Those on lo have a route, br_netfilter tracks those on bridges, and IPsec returns what it has decrypted to any device.
func wantScrubbed(w object.Set, host hostInfo) {
	devices := slices.Concat([]int{host.loopback}, host.bridges)
	if host.decrypts {
		devices = slices.Concat(devices, host.underlay, host.layer3)
	}
	for _, index := range devices {
		if index != 0 {
			w[object.Scrubbed{Ifindex: uint32(index)}] = object.Present{}
		}
	}
}

// wantAddresses adds which node has which address, and who may send tunnelled packets.
func wantAddresses(w object.Set, s State) {
	networks, peers := s.networksByVNI(), s.peersByAddr()
	for _, n := range s.Networks {
		for _, subnet := range n.Subnets {
			w[object.Subnet{Key: datapath.SubnetKeyOf(subnet)}] = n.VNI
		}
	}
	for _, e := range s.Endpoints {
		if !e.Node.IsValid() || e.Node == s.Local {
			continue
		}
		key := datapath.EndpointKey{VNI: e.VNI, Addr: datapath.AddrOf(e.Addr)}
		w[object.Endpoint{Key: key}] = remoteEndpoint(networks[e.VNI], peers[e.Node], e)
	}
	for _, g := range s.gateways() {
		w[object.Endpoint{Key: datapath.EndpointKey{VNI: g.vni, Addr: datapath.AddrOf(g.addr)}}] = datapath.HostEndpoint()
	}
	for _, p := range s.Peers {
		if p.Addr.IsValid() {
			w[object.Peer{Addr: datapath.AddrOf(p.Addr)}] = peerFlags(p.pair)
		}
	}
}

func peerFlags(p pair) object.PeerFlags {
	flags := datapath.PeerKnown
	if p.Encrypts {
		flags |= datapath.PeerEncrypt
	}
	if p.sealed() {
		flags |= datapath.PeerSealed
	}
	return object.PeerFlags(flags)
}

func remoteEndpoint(n Network, p Peer, e Endpoint) datapath.Endpoint {
	switch {
	case n.bare(p):
		return datapath.EncryptedEndpoint(e.Node)
	case n.tunnelled() || n.inside(p):
		return datapath.TunnelEndpoint(e.Node)
	}
	return datapath.RemoteEndpoint(e.Node)
}

// wantDirect adds the peers that send direct frames, and those that are sent some.
func wantDirect(w object.Set, s State, host hostInfo) {
	for _, p := range s.Peers {
		if !host.acceptsDirect(p) {
			continue
		}
		path := host.paths[p.Addr]
		on := datapath.OnLink{Ifindex: uint32(path.Ifindex)}
		if is6(p.Addr) {
			if on.MAC, on.Own = host.macs[p.Addr], path.MAC; on.MAC == (datapath.MAC{}) {
				continue
			}
		}
		w[object.OnLink{Addr: datapath.AddrOf(p.Addr)}] = on
		switchOn(w, directSwitches(host))
		if host.direct(p) {
			w[object.Direct{Addr: datapath.AddrOf(p.Addr)}] = uint32(path.Ifindex)
		}
	}
}

func directSwitches(host hostInfo) uint32 {
	if host.sendsDirect {
		return datapath.SwitchDirect | datapath.SwitchAnswer
	}
	return datapath.SwitchDirect
}

// wantOutput sends answers of published ports through the kernel's own output path, if the host has IPsec policies for them.
// If it has policies for the tunnel's packets, these take no shortcut.
func wantOutput(w object.Set, s State, host hostInfo) {
	if host.ipsec && host.active {
		switchOn(w, datapath.SwitchIPsec)
	}
	if !host.output {
		return
	}
	for _, g := range s.gateways() {
		w[object.Output{V6: is6(g.addr)}] = object.Present{}
		switchOn(w, datapath.SwitchOutput)
	}
}

func switchOn(w object.Set, switches uint32) {
	others, _ := w[object.Switches{}].(uint32)
	w[object.Switches{}] = others | switches
}

// wantEncryption adds the objects that route packets into and out of WireGuard devices.
func wantEncryption(w object.Set, s State, host hostInfo) {
	for _, n := range s.Networks {
		switch {
		case n.encrypted() && n.Mesh:
			w[object.Encrypted{VNI: n.VNI}] = datapath.EncryptedTunnel
		case n.encrypted():
			w[object.Encrypted{VNI: n.VNI}] = datapath.EncryptedBare
		}
	}
	for _, d := range host.wireguard {
		w[object.Hook{Hook: datapath.Hook{Program: datapath.Decrypted, Ifindex: d.ifindex}}] = object.Present{}
	}
	inside, inside6 := s.needsInside(), needsInside6(s, host)
	for _, p := range s.encryptedPeers() {
		ifindex := host.deviceTo(p)
		if ifindex == 0 || !p.Addr.IsValid() {
			continue
		}
		c, node := datapath.Cipher{Ifindex: uint32(ifindex)}, datapath.AddrOf(p.Addr)
		if inside {
			c.Inside = datapath.AddrOf(insideAddr(p.ID))
			w[object.Inside{Addr: c.Inside}] = node
		}
		if inside6 {
			wantInside6(w, s, p, ifindex)
		}
		w[object.Cipher{Addr: node}] = c
	}
}

// wantAccept accepts containers' packets if iptables drops forwarded packets by default, and asks the
// host's packet filter about published ports.
func wantAccept(w object.Set, s State, host hostInfo) {
	for _, n := range s.Networks {
		for _, subnet := range n.Subnets {
			v6 := subnet.Addr().Is6()
			if n.Mesh && host.forwardingOf(v6) == firewall.ForwardingDocker {
				w[object.Accept{V6: v6}] = firewall.AcceptsAll
			}
			if n.Mesh && host.admit {
				wantAdmit(w, host, v6)
			}
		}
	}
}

func wantAdmit(w object.Set, host hostInfo, v6 bool) {
	w[object.Admit{V6: v6}] = object.Present{}
	if host.redirect {
		w[object.Redirect{V6: v6}] = object.Present{}
	}
	for input := range host.deciding {
		w[object.UserMarks{}], w[object.UserCall{Input: input}] = object.Present{}, true
	}
}

// wantEBPFPort adds what one container needs. It replaces a remote endpoint with the same address:
// the state may be out of date, but the interface exists.
func wantEBPFPort(w object.Set, s State, p port) {
	mac, err := parseMAC(p.MAC)
	if err != nil {
		return // Attach has checked it
	}
	for _, a := range p.Addrs {
		key := datapath.EndpointKey{VNI: p.VNI, Addr: datapath.AddrOf(a.Addr())}
		w[object.Endpoint{Key: key}] = datapath.LocalEndpoint(p.ifindex, mac)
		if p.Mesh {
			w[object.Neighbour{Key: link.Neighbour{Ifindex: p.ifindex, Addr: a.Addr()}}] = mac
			w[object.Route{To: a.Addr()}] = link.Route{Ifindex: p.ifindex, Source: s.gatewayFor(p.VNI, a), First: true}
		}
	}
	w[object.NoARP{ID: p.ID}] = mac
	w[object.Port{ID: p.ID}] = object.Present{}
	iface := datapath.NewIface(p.VNI, p.Mesh, mac, p.Addrs)
	if s.relays(p.VNI) {
		iface = iface.Relayed()
	}
	if p.bound {
		iface = iface.WithEgress()
	}
	if p.isolated {
		iface = iface.Internal()
	}
	w[object.Iface{Ifindex: uint32(p.ifindex)}] = iface
	wantEBPFRanges(w, s.network(p.VNI), p, mac)
	w[object.Hook{Hook: datapath.Hook{Program: datapath.Container, Ifindex: p.ifindex}}] = object.Present{}
	if p.filtered {
		w[stackHook(p)] = object.Present{}
	}
}
