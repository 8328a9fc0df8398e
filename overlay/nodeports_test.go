package overlay

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// closedFirewall drops what no connection of the node has asked for, apart from ICMP.
const closedFirewall = `table inet own { chain input { type filter hook input priority 0; policy drop;
	ct state established,related accept; iif lo accept; meta l4proto { icmp, ipv6-icmp } accept; }; }`

func TestPortsOpenForNodesOnly(t *testing.T) {
	onEachDriver(t, func(t *testing.T, _ Driver, env ...string) {
		l := newLab(t, 2, env...)
		n, peer := l.nodes[0], l.nodes[1]
		l.echo(n.ns)
		answers := func(ns, to string) bool { return udpWithin(ns, to, 8, absence) == nil }
		open := func(on *node, from ...string) {
			p := NodePorts{Ports: []string{"7/udp", "4789/udp"}}
			for _, a := range from {
				p.From = append(p.From, netip.MustParseAddr(a))
			}
			on.ask(request{Op: "ports", NodePorts: p})
		}
		openForPeerOnly := func(when string) {
			t.Helper()
			for _, to := range []string{"192.0.2.1", "2001:db8::1"} {
				eventually.True(l.t, when+": the peer reaches "+to, func() bool { return answers(peer.ns, to) })
				if answers(l.world, to) {
					t.Errorf("%s: another machine reaches %s", when, to)
				}
			}
		}
		l.nft(n, closedFirewall)
		l.nft(peer, closedFirewall)
		open(n, "192.0.2.2", "2001:db8::2")
		open(peer, "192.0.2.1")
		openForPeerOnly("before the first state")
		if c, err := dial(peer.ns, "tcp", "192.0.2.1:7", absence); err == nil {
			c.Close()
			t.Error("the peer reaches a port that is not listed")
		}

		a := n.container().join(userNetwork(1), "10.0.1.2").join(meshNetwork(), "10.255.0.2")
		b := peer.container().join(userNetwork(1), "10.0.1.3")
		l.settle(a, b)
		l.pings(a.ns, "10.0.1.3")
		l.nft(n, "flush ruleset; "+closedFirewall)
		openForPeerOnly("after a reload")

		l.nft(n, "insert rule inet own input ip6 saddr 2001:db8::2 udp dport 7 drop")
		if answers(peer.ns, "2001:db8::1") {
			t.Error("the administrator's denial is overridden")
		}
		open(n, worldAddr)
		if answers(peer.ns, "192.0.2.1") || udp(l.world, "192.0.2.1", 8) != nil {
			t.Error("the port does not follow the list of nodes")
		}

		n.ask(request{Op: "ports", NodePorts: NodePorts{Ports: []string{"4789/udp"}, Public: 7}})
		eventually.True(t, "another machine reaches the public port", func() bool {
			c, err := dial(l.world, "tcp", "192.0.2.1:7", absence)
			return err == nil && c.Close() == nil
		})

		n.ask(request{Op: "ports"})
		if left := l.sh("ip", "netns", "exec", n.ns, "nft", "list", "tables"); strings.Contains(left, "meshd_nodes") {
			t.Errorf("left behind:\n%s", left)
		}
	})
}

// A node's address must not open the ports on a device that does not lead to the node, such as the public one beside a VPN.
func TestPortsStayClosedOnOtherDevices(t *testing.T) {
	need.Kernel(t, need.NftFib)
	l := newLab(t, 1)
	n := l.nodes[0]
	n.sysctl("net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth0.rp_filter=0")
	private := l.privateLink(n)[0]
	l.nft(n, closedFirewall+"; table inet seen { chain input { type filter hook input priority 1; udp dport 7 counter; }; }")
	n.ask(request{Op: "ports", NodePorts: NodePorts{Ports: []string{"7/udp"}, From: []netip.Addr{netip.MustParseAddr(private), netip.MustParseAddr(worldAddr)}}})
	l.echo(n.ns)
	eventually.True(l.t, "the port is open", func() bool { return udpWithin(l.world, "192.0.2.1", 8, absence) == nil })
	seen := func() string { return l.sh("ip", "netns", "exec", n.ns, "nft", "list", "table", "inet", "seen") }
	before := seen()
	l.ip(l.world, "addr", "add", private, "dev", "lo")
	l.ip(l.world, "route", "add", "192.0.2.1", "dev", "eth0", "src", private)
	l.ip(l.world, "neigh", "replace", "192.0.2.1", "dev", "eth0", "lladdr", l.mac(n.ns).String())
	_ = udpWithin(l.world, "192.0.2.1", 8, absence) // an answer would take the private link
	if after := seen(); after != before {
		t.Errorf("the firewall has accepted the packet:\n%s", after)
	}
}

func TestEncryptedNetworksPassTheFirewall(t *testing.T) {
	l := newLab(t, 2)
	l.encrypted, l.encryptedMesh = true, true
	for i, n := range l.nodes {
		l.nft(n, closedFirewall)
		n.ask(request{Op: "ports", NodePorts: NodePorts{Ports: []string{"4789/udp"}, From: []netip.Addr{l.nodes[1-i].addr}}})
	}
	a, b := l.nodes[0].container().join(userNetwork(1), "10.0.1.2"), l.nodes[1].container().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	l.pings(a.ns, "10.0.1.3")
}

// DriverBridge finds the way back to a client's entry node by the mark that the tunnel's packet carries through the firewall.
func TestFirewallKeepsTheMarksOfNodes(t *testing.T) {
	l := newLab(t, 2, onBridge)
	n := l.nodes[0]
	l.nft(n, closedFirewall+"; table inet seen { chain arrive { type filter hook prerouting priority -300; iifname mesh-vx0 meta mark & 0xff000000 == 0x6d000000 counter; }; }")
	n.ask(request{Op: "ports", NodePorts: NodePorts{Ports: []string{"4789/udp"}, From: []netip.Addr{l.nodes[1].addr}}})
	a, b := n.container().join(userNetwork(1), "10.0.1.2"), l.nodes[1].container().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	eventually.True(l.t, "packets leave the tunnel with their node's mark", func() bool {
		return ping(a.ns, "10.0.1.3", 8, absence) == nil && !strings.Contains(l.sh("ip", "netns", "exec", n.ns, "nft", "list", "table", "inet", "seen"), "packets 0 ")
	})
}

// A firewall that also drops what the node sends must pass its packets to the ports of other nodes, and nothing else.
func TestOutputOpensForNodesOnly(t *testing.T) {
	const closedOutput = `table inet own { chain output { type filter hook output priority 0; policy drop;
		ct state established,related accept; oif lo accept; meta l4proto { icmp, ipv6-icmp } accept; }; }`
	onEachDriver(t, func(t *testing.T, _ Driver, env ...string) {
		l := newLab(t, 2, env...)
		n, peer := l.nodes[0], l.nodes[1]
		l.echo(peer.ns)
		l.echo(l.world)
		l.nft(n, closedOutput)
		ports := NodePorts{Ports: []string{"7/udp", "4789/udp"}, From: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}
		n.ask(request{Op: "ports", NodePorts: ports})
		eventually.True(t, "the node reaches its peer", func() bool { return udpWithin(n.ns, "192.0.2.2", 8, absence) == nil })
		a, b := n.container().join(userNetwork(1), "10.0.1.2"), peer.container().join(userNetwork(1), "10.0.1.3")
		l.settle(a, b)
		l.pings(a.ns, "10.0.1.3")
		if udpWithin(n.ns, worldAddr, 8, absence) == nil {
			t.Error("the node reaches another machine")
		}
		if c, err := dial(n.ns, "tcp", "192.0.2.2:7", absence); err == nil {
			c.Close()
			t.Error("the node reaches a port of its peer that is not listed")
		}
	})
}
