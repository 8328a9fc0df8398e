package overlay

import (
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/probe"
	"github.com/meshd/meshd/overlay/wireguard"
)

// hostInfo is the current state of this node. The objects depend on it as well as on the desired state.
type hostInfo struct {
	// active says that there is an overlay, so that the node needs its own devices.
	active bool
	// tunnel is the VXLAN device's index, or zero if there is none.
	tunnel int
	// loopback is lo's index, and gateway that of the device with the gateway addresses.
	loopback, gateway int
	// underlay are the indexes of the Ethernet devices on which clients reach the node: those
	// to the world, and the engine's bridges.
	underlay []int
	// bridges are those of underlay that are bridges.
	bridges []int
	// layer3 are the indexes of other programs' devices without an Ethernet header, such as those of VPNs. Clients reach the node there, too.
	layer3 []int
	// inVPN says that the node's own address is on such a device.
	inVPN bool
	// source is the address that this node advertises, if the machine has it. Behind NAT it is invalid.
	source netip.Addr
	// mtu is the underlay's MTU in bytes.
	mtu int
	// paths are the routes to peers, by address. Unreachable peers have none.
	paths map[netip.Addr]link.Path
	// macs are the known MAC addresses of peers with an IPv6 address.
	macs map[netip.Addr]datapath.MAC
	// sendsDirect says that this node sends direct frames to peers where health shows that they arrive.
	sendsDirect bool
	health      map[netip.Addr]probe.Health
	// wireguard are the WireGuard devices, by name. keys are this node's, newest first.
	wireguard map[string]wgDevice
	keys      []wireguard.PublicKey
	// forwarding is what iptables does with forwarded packets of IPv4 and IPv6.
	forwarding, forwarding6 firewall.Forwarding
	// routes says that the host forwards packets for reasons of its own, by whether they are of IPv6.
	routes map[bool]bool
	// closed are the chains of the host's firewall that drop by default what the overlay needs.
	closed map[firewall.Opening]firewall.Passes
	// nodePorts are the ports that the firewall must open for other nodes.
	nodePorts NodePorts
	// keepFirewall is Config.KeepFirewall. If it is set, the operator opens the firewall for packets with our marks.
	keepFirewall bool
	// marks are the packet marks that identify the peers, by address; see nodeMarks.
	marks map[netip.Addr]uint32
	// ipsec says that IPsec policies of the host may apply to the tunnel's packets. The programs would bypass them.
	ipsec bool
	// output says that such policies may apply to responses of published ports, and that these can take the kernel's output path.
	output bool
	// decrypts says that the host has IPsec policies for incoming or forwarded packets, including those of IPsec devices.
	decrypts bool
	// admit is Config.Admit. redirect says that the kernel also supports the rules for redirected connections.
	admit, redirect bool
	// deciding are the chains that must call DOCKER-USER for published ports.
	deciding map[firewall.Opening]bool
	// ports are the containers' interfaces.
	ports []port
}

// wgDevice is a WireGuard device and the state of its peers.
type wgDevice struct {
	ifindex int
	peers   map[wireguard.Key]wireguard.Status
}

func (h hostInfo) forwardingOf(v6 bool) firewall.Forwarding {
	if v6 {
		return h.forwarding6
	}
	return h.forwarding
}

// acceptsDirect reports whether direct frames of a peer are accepted. That does not depend on how this
// node sends, since the peer may be the last to learn that it should stop.
func (h hostInfo) acceptsDirect(p Peer) bool {
	return p.Transport == TransportDirect && h.paths[p.Addr].OnLink
}

// canProbe reports whether direct frames may be sent to a peer. The peer identifies this node by the
// frames' source MAC, so there must be only one.
func (h hostInfo) canProbe(p Peer) bool {
	return h.sendsDirect && h.acceptsDirect(p) && !h.paths[p.Addr].ManyMACs
}

// direct reports whether packets to a peer are sent without encapsulation.
func (h hostInfo) direct(p Peer) bool { return h.canProbe(p) && h.health[p.Addr].Direct }

// probes returns the probes that are to be sent to peers repeatedly.
func (h hostInfo) probes(s State) []probe.Direct {
	if !h.sendsDirect || !s.Local.IsValid() {
		return nil
	}
	var out []probe.Direct
	for _, subnet := range s.mesh().Subnets {
		from, to, ok := probe.Addrs(subnet)
		if !ok {
			continue
		}
		for _, p := range s.Peers {
			if path := h.paths[p.Addr]; h.canProbe(p) {
				out = append(out, probe.Direct{Ifindex: path.Ifindex, SourceMAC: path.MAC, From: from, To: to, Local: s.Local, Peer: p.Addr})
			}
		}
		return out
	}
	return nil
}

// lastHandshake returns the time of the last handshake with p under the keys of epoch, or zero if there was none.
func (h hostInfo) lastHandshake(p Peer, epoch uint64) time.Time {
	key, _ := p.key(epoch)
	return h.wireguard[wireguard.DeviceName(epoch)].peers[key.Key].Handshake
}

// hasSession reports whether there was a handshake with p under any keys.
func (h hostInfo) hasSession(p Peer) bool {
	return slices.ContainsFunc(h.keys, func(own wireguard.PublicKey) bool { return !h.lastHandshake(p, own.Epoch).IsZero() })
}

// deviceTo returns the index of the WireGuard device that packets to p take: the one of the newest keys
// that both had a handshake with, or else of the oldest that both have. It is zero if they share none.
func (h hostInfo) deviceTo(p Peer) (ifindex int) {
	for _, own := range h.keys {
		device, there := h.wireguard[wireguard.DeviceName(own.Epoch)]
		if _, common := p.key(own.Epoch); !there || !common {
			continue
		}
		ifindex = device.ifindex
		if !h.lastHandshake(p, own.Epoch).IsZero() {
			break
		}
	}
	return ifindex
}

// portOf returns the UDP port of p that a WireGuard device sends to.
func (h hostInfo) portOf(p Peer, ifindex int) uint16 {
	for _, key := range p.Keys {
		if h.wireguard[wireguard.DeviceName(key.Epoch)].ifindex == ifindex {
			return key.Port
		}
	}
	return 0
}

// keysSettled reports whether all live peers have the cluster's newest keys, except those that have never had a session.
func (h hostInfo) keysSettled(s State) bool {
	for _, p := range s.encryptedPeers() {
		if !p.Down && h.lastHandshake(p, s.KeyEpoch).IsZero() && h.hasSession(p) {
			return false
		}
	}
	return true
}
