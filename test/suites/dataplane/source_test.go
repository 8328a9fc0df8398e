package dataplane

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay"
)

// nft runs nft(8) in a namespace.
func (l *lab) nft(ns, format string, args ...any) string {
	l.t.Helper()
	return l.sh("ip", "netns", "exec", ns, "nft", fmt.Sprintf(format, args...))
}

// acceptOnlyPeers makes each node drop UDP packets on its link unless they come from the address that the other one advertises, or from the client.
func (l *lab) acceptOnlyPeers() {
	l.t.Helper()
	for i, n := range l.nodes {
		peer := l.nodes[1-i].addr
		l.nft(n.ns, "add table inet own; add chain inet own input { type filter hook input priority 0; };"+
			" add rule inet own input %s saddr %s accept; add rule inet own input iifname eth0 udp dport != %d drop", ipOf(peer), peer, published)
	}
}

// ipOf returns the name that nft has for the IP version of an address.
func ipOf(a netip.Addr) string {
	if a.Is6() {
		return "ip6"
	}
	return "ip"
}

// reaches checks that a container reaches another one through the virtual IP.
func (l *lab) reaches(caller, server *task) {
	l.t.Helper()
	to := netip.AddrPortFrom(netip.MustParseAddr(vip), taskPort).String()
	l.await("an answer through the virtual IP", func() bool {
		_, err := call(caller.ns, "tcp", to, 1)
		return err == nil
	})
	for network, size := range map[string]int{"tcp": 200_000, "udp": 5000} {
		if s, err := call(caller.ns, network, to, size); err != nil || s.server != server.ns {
			l.t.Errorf("%s through the virtual IP: %+v, %v", network, s, err)
		}
	}
}

// encryptUserNetwork makes the nodes use WireGuard for the user network.
func (l *lab) encryptUserNetwork() {
	l.t.Helper()
	for range 2 { // the nodes create their keys, and then learn each other's
		for _, n := range l.nodes {
			o := l.overlayOf(n)
			o.Networks[1].Transport = overlay.TransportWireGuard
			l.ask(n, request{Overlay: &o})
			n.keys = l.ask(n, request{Keys: true}).Keys
		}
	}
}

// Both nodes advertise an address that their routes do not choose as the source.
func TestFloatingAdvertisedAddress(t *testing.T) {
	t.Parallel()
	for name, floating := range map[string][2]string{"IPv4": {"203.0.113.1", "203.0.113.2"}, "IPv6": {"2001:db8:f::1", "2001:db8:f::2"}} {
		t.Run(name, func(t *testing.T) {
			eachDriver(t, func(t *testing.T, l *lab) {
				first := l.nodes[0].addr
				for i, n := range l.nodes {
					own, via := netip.MustParseAddr(floating[i]), n.addr
					source := l.nodes[1-i].addr
					if own.Is6() {
						via, source = n.six, l.nodes[1-i].six
					}
					l.ip(n.ns, "addr add", floating[i], "dev lo")
					l.ip(l.nodes[1-i].ns, "route add", floating[i], "via", via.String(), "src", source.String())
				}
				for i, n := range l.nodes {
					n.addr = netip.MustParseAddr(floating[i])
				}
				l.change = func(n *node, s *ipvs.State) {
					if n == l.nodes[0] {
						s.NodeAddrs = append(s.NodeAddrs, first)
					}
				}
				l.acceptOnlyPeers()
				caller, server := l.task(l.nodes[0]), l.task(l.nodes[1])
				l.live(caller)
				l.live(server)
				l.only(server)
				l.serve(server.ns, taskPort)
				l.reaches(caller, server)
				if _, err := call(l.client, "tcp", netip.AddrPortFrom(first, published).String(), 200_000); err != nil {
					t.Errorf("through the published port: %v", err)
				}
				l.offloadsOff()
				l.encryptUserNetwork()
				l.reaches(caller, server)
			})
		})
	}
}

// The second node advertises an address that is on none of its interfaces. A router translates it.
func TestAdvertisedAddressBehindNAT(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, l *lab) {
		const private = "172.31.0.2"
		hidden, router := l.nodes[1], l.namespace("router")
		l.ip(hidden.ns, "link del eth0")
		l.plug(router, hidden.addr.String(), hidden.six.String())
		l.ip(router, "link add eth1 type veth peer name eth0 netns", hidden.ns)
		for ns, addr := range map[string]string{router: "172.31.0.1/24 dev eth1", hidden.ns: private + "/24 dev eth0"} {
			l.ip(ns, "addr add", addr)
			l.ip(ns, "link set", strings.Fields(addr)[2], "up")
		}
		l.ip(hidden.ns, "route add default via 172.31.0.1")
		l.sh("ip", "netns", "exec", router, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
		l.nft(router, "add table ip nat; add chain ip nat in { type nat hook prerouting priority -100; }; add chain ip nat out { type nat hook postrouting priority 100; };"+
			" add rule ip nat in ip daddr %[1]s dnat to %[2]s; add rule ip nat out ip saddr %[2]s snat to %[1]s", hidden.addr, private)
		l.acceptOnlyPeers()
		l.nft(hidden.ns, "insert rule inet own input udp dport 4789 ct state != untracked drop") // else each connection inside takes two entries
		caller, server := l.task(l.nodes[0]), l.task(hidden)
		l.live(caller)
		l.live(server)
		l.only(server)
		l.serve(server.ns, taskPort)
		l.reaches(caller, server)
		l.serves(server, l.client, netip.MustParseAddr(clientAddr), l.nodes[0].addr)
		l.encryptUserNetwork()
		l.reaches(caller, server)
	})
}
