package overlay

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wireguard"
)

// The functions here return or add wanted objects that both drivers have.

// commonDevices returns what must exist before anything can refer to it.
func commonDevices(s State, host hostInfo) object.Set {
	w := object.Set{}
	if !host.active {
		return w
	}
	for path, value := range object.RequiredSysctls() {
		w[object.Sysctl{Path: path}] = value
	}
	for path, least := range object.MinSysctls() {
		w[object.Sysctl{Path: path}] = strconv.Itoa(least)
	}
	wantForwarding(w, host, false)
	w[object.VXLAN{}] = link.VXLAN{Port: s.VXLANPort}
	if s.Exits.used() && s.Local.IsValid() { // the kernel forwards their packets
		w[object.VXLAN{}] = link.VXLAN{Port: s.VXLANPort, MAC: nodeMAC(s.Local)}
	}
	w[object.GatewayDevice{}] = object.Present{}
	for _, g := range s.gateways() {
		w[object.Gateway{Addr: g.addr}] = object.Present{}
		if is6(g.addr) {
			wantForwarding(w, host, true)
		}
	}
	return w
}

// wantMasquerade masquerades what containers send to the world, redirects their DNS queries, and keeps them from metadata services.
func wantMasquerade(w object.Set, s State) {
	var out []netip.Prefix
	for _, n := range s.Networks {
		if n.Mesh {
			out = append(out, n.Subnets...)
		}
	}
	if key := rule.Key(out); key != "" {
		w[object.Masquerade{}] = nft.Masquerade{Subnets: key, Resolver: s.resolver()}
	}
	for _, subnet := range out {
		if v6 := subnet.Addr().Is6(); s.RestrictsMetadata {
			w[object.Metadata{V6: v6}] = nft.MetadataWith(v6, s.MetadataGrants)
		}
	}
}

// wantOpen accepts packets that the host's firewall drops by default.
func wantOpen(w object.Set, s State, host hostInfo) {
	containers := len(s.gateways()) > 0
	if !containers && len(host.nodePorts.Ports) == 0 || !host.keepFirewall && len(host.closed) == 0 {
		return
	}
	if containers {
		open := firewall.Open{Resolver: s.resolver(), Published: host.admit && !s.ObeysFirewall, Answers: host.marksOutput()}
		if host.admit && s.ObeysFirewall {
			open.Exempt = firewall.ExemptPorts(s.ExemptPorts)
		}
		w[object.Open{}] = open
	}
	wantNodePorts(w, host)
	for place, passes := range host.closed {
		w[object.Opening{Place: place}] = passes
	}
}

// marksOutput reports whether the host's firewall may need marks on the node's own packets. Few do, and each mark costs time.
func (h hostInfo) marksOutput() bool {
	for _, passes := range h.closed {
		if passes&firewall.PassesSent != 0 {
			return true
		}
	}
	return h.keepFirewall
}

// wantUntracked keeps the tunnel's packets out of connection tracking. Behind NAT they have the address that the routes choose.
func wantUntracked(w object.Set, s State, host hostInfo) {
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
	w[object.Untracked{}] = netip.AddrPortFrom(own, s.VXLANPort)
}

// wantSender gives packets to peers the advertised address, if a route would choose another one.
func wantSender(w object.Set, s State, host hostInfo) {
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
		w[object.Sender{}] = sender
	}
}

// wantForwarding lets the node forward its containers' packets of one IP version.
func wantForwarding(w object.Set, host hostInfo, v6 bool) {
	if !host.routes[v6] {
		w[object.Transit{V6: v6}], w[object.Forwarding{V6: v6}] = object.Present{}, object.Present{}
	}
}

// wantNodePorts marks the packets between nodes for the rules in the host's firewall.
func wantNodePorts(w object.Set, host hostInfo) {
	ports := slices.Clone(host.nodePorts.Ports)
	if len(ports) == 0 {
		return
	}
	for _, k := range host.keys {
		// The list becomes the comment of each rule, and nft loads none above 128 characters.
		if port := fmt.Sprintf("%d/udp", k.Port); !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	if host.marksOutput() {
		ports = append(ports, firewall.ToNodes)
	}
	if p := host.nodePorts.Public; p != 0 {
		ports = append(ports, fmt.Sprint(p, "/", firewall.PublicTCP))
	}
	if p := host.nodePorts.VPN; p != 0 {
		ports = append(ports, fmt.Sprint(p, "/", firewall.PublicUDP), firewall.FromVPN)
	}
	w[object.NodePorts{}] = firewall.NodePorts(strings.Join(ports, " "))
	for _, a := range host.nodePorts.From {
		w[object.OpenFor{Addr: a.Unmap().WithZone("")}] = object.Present{}
	}
}
