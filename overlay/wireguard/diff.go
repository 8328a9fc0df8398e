package wireguard

import (
	"bytes"
	"maps"
	"net"
	"net/netip"
	"slices"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// change returns the configuration that turns have into want, or nil if they are equal. endpoints are those
// to set.
//
// Before Linux 6.16 there is no call that removes a single address from a peer. So an address that no peer
// should have any more is assigned to a temporary peer, which the same call removes. An address that another
// peer gets moves by itself.
func change(want Device, have *wgtypes.Device, endpoints map[Key]netip.AddrPort) *wgtypes.Config {
	var c wgtypes.Config
	if private := wgtypes.Key(want.Private); have.PrivateKey != private {
		c.PrivateKey = &private
	}
	if port := int(want.Port); have.ListenPort != port {
		c.ListenPort = &port
	}
	owners, known, has := want.owners(), map[Key]wgtypes.Peer{}, map[netip.Prefix]Key{}
	var orphans []net.IPNet
	for _, p := range have.Peers {
		key := Key(p.PublicKey)
		known[key] = p
		if _, stays := want.Peers[key]; !stays {
			c.Peers = append(c.Peers, wgtypes.PeerConfig{PublicKey: p.PublicKey, Remove: true})
			continue
		}
		for _, ip := range p.AllowedIPs {
			a := prefixOf(ip)
			if _, wanted := owners[a]; !wanted {
				orphans = append(orphans, ip)
			}
			has[a] = key
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(want.Peers), func(a, b Key) int { return bytes.Compare(a[:], b[:]) }) {
		p := want.Peers[key]
		old, there := known[key]
		pc := wgtypes.PeerConfig{PublicKey: wgtypes.Key(key), UpdateOnly: there}
		for _, a := range p.prefixes() {
			if has[a] != key {
				pc.AllowedIPs = append(pc.AllowedIPs, netOf(a))
			}
		}
		if to, set := endpoints[key]; set {
			pc.Endpoint = net.UDPAddrFromAddrPort(to)
		}
		if p.Endpoint.IsValid() && old.PersistentKeepaliveInterval != keepalive {
			pc.PersistentKeepaliveInterval = new(keepalive)
		}
		if len(pc.AllowedIPs) > 0 || pc.Endpoint != nil || pc.PersistentKeepaliveInterval != nil {
			c.Peers = append(c.Peers, pc)
		}
	}
	if len(orphans) > 0 {
		c.Peers = append(c.Peers, sink(orphans)...)
	}
	if c.PrivateKey == nil && c.ListenPort == nil && len(c.Peers) == 0 {
		return nil
	}
	return &c
}

// sink removes addresses from their peers, through a temporary peer.
func sink(addrs []net.IPNet) []wgtypes.PeerConfig {
	key := wgtypes.Key{'n', 'o', 'b', 'o', 'd', 'y'}
	return []wgtypes.PeerConfig{{PublicKey: key, AllowedIPs: addrs}, {PublicKey: key, Remove: true}}
}

// owners returns which peer should have each address.
func (d Device) owners() map[netip.Prefix]Key {
	out := map[netip.Prefix]Key{}
	for key, p := range d.Peers {
		for _, a := range p.prefixes() {
			out[a] = key
		}
	}
	return out
}

// prefixes returns the peer's AllowedIPs.
func (p Peer) prefixes() []netip.Prefix {
	out := slices.Clone(p.Ranges)
	for _, a := range p.Allowed {
		out = append(out, netip.PrefixFrom(a, a.BitLen()))
	}
	return out
}

func netOf(p netip.Prefix) net.IPNet {
	return net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n net.IPNet) netip.Prefix {
	a, _ := netip.AddrFromSlice(n.IP)
	ones, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), ones)
}

func endpointOf(a *net.UDPAddr) netip.AddrPort {
	ap := a.AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}
