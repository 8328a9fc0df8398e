package overlay

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/wireguard"
)

// The functions here return or add wanted objects that both drivers have.

// commonDevices returns what must exist before anything can refer to it.
func commonDevices(s State, host hostInfo) objects {
	w := objects{}
	if !host.active {
		return w
	}
	for path, value := range requiredSysctls() {
		w[sysctlObject{path}] = value
	}
	for path, least := range minSysctls() {
		w[sysctlObject{path}] = strconv.Itoa(least)
	}
	wantForwarding(w, host, false)
	w[vxlanObject{}] = link.VXLAN{Port: s.VXLANPort}
	if s.Exits.used() && s.Local.IsValid() { // the kernel forwards their packets
		w[vxlanObject{}] = link.VXLAN{Port: s.VXLANPort, MAC: nodeMAC(s.Local)}
	}
	w[gatewayDevObject{}] = present{}
	for _, g := range s.gateways() {
		w[gatewayObject{g.addr}] = present{}
		if is6(g.addr) {
			wantForwarding(w, host, true)
		}
	}
	return w
}

// wantEgress masquerades what containers send to the world, and redirects their DNS queries.
func wantEgress(w objects, s State) {
	var out []netip.Prefix
	for _, n := range s.Networks {
		if n.Mesh {
			out = append(out, n.Subnets...)
		}
	}
	if key := rule.Key(out); key != "" {
		w[masqueradeObject{}] = nft.Masquerade{Subnets: key, Resolver: s.resolver()}
	}
}

// wantOpen accepts packets that the host's firewall drops by default.
func wantOpen(w objects, s State, host hostInfo) {
	containers := len(s.gateways()) > 0
	if !containers && len(host.nodePorts.Ports) == 0 || !host.keepFirewall && len(host.closed) == 0 {
		return
	}
	if containers {
		w[openObject{}] = firewall.Open{Resolver: s.resolver(), Published: host.admit}
	}
	wantNodePorts(w, host)
	for place, passes := range host.closed {
		w[openingObject{place}] = passes
	}
}

// wantUntracked keeps the tunnel's packets out of connection tracking. Behind NAT they have the address that the routes choose.
func wantUntracked(w objects, s State, host hostInfo) {
	if !host.active || !s.Local.IsValid() {
		return
	}
	own := s.Local.Unmap()
	for _, p := range s.Peers {
		if routed := host.paths[p.Addr].Source; !host.source.IsValid() && routed.BitLen() == own.BitLen() {
			own = routed
			break
		}
	}
	w[untrackedObject{}] = netip.AddrPortFrom(own, s.VXLANPort)
}

// wantSender gives packets to peers the advertised address, if a route would choose another one.
func wantSender(w objects, s State, host hostInfo) {
	differs := func(p Peer) bool {
		routed := host.paths[p.Addr].Source
		return routed.BitLen() == host.source.BitLen() && routed != host.source
	}
	if !host.active || !slices.ContainsFunc(s.Peers, differs) {
		return
	}
	sender := nft.Sender{Addr: host.source, Tunnel: s.VXLANPort}
	for _, key := range host.keys {
		if host.wireguard[wireguard.DeviceName(key.Epoch)].peers != nil { // else the port may belong to another program
			sender.WireGuard[key.Epoch%uint64(len(sender.WireGuard))] = key.Port
		}
	}
	if !sender.Empty() {
		w[senderObject{}] = sender
	}
}
