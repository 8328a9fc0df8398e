package overlay

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
)

// tunnelled returns the payload of a tunnel's packet (RFC 7348): a frame with a datagram, on a network.
func tunnelled(vni uint32, from, to string) []byte {
	p := []byte{0x08, 0, 0, 0, byte(vni >> 16), byte(vni >> 8), byte(vni), 0}
	p = append(p, 2, 'm', 'e', 's', 'h', 1, 2, 'm', 'e', 's', 'h', 1)
	if netip.MustParseAddr(from).Is6() {
		return append(append(p, 0x86, 0xdd), datagram6(from, to)...)
	}
	return append(append(p, 0x08, 0x00), datagram(from, to)...)
}

// datagram6 returns an IPv6 packet to UDP port 7.
func datagram6(from, to string) []byte {
	source, dest := netip.MustParseAddr(from).As16(), netip.MustParseAddr(to).As16()
	udp := []byte{0, 9, 0, 7, 0, 9, 0, 0, 'x', 0}
	var sum uint32
	for _, part := range [][]byte{source[:], dest[:], udp, {0, 9}, {0, 17}} {
		for i := 0; i < len(part); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(part[i:]))
		}
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(udp[6:], ^uint16(sum))
	p := []byte{0x60, 0, 0, 0, 0, 9, 17, 64}
	return append(append(append(p, source[:]...), dest[:]...), udp[:9]...)
}

// throw sends a datagram from a namespace.
func (l *lab) throw(ns, to string, payload []byte) {
	l.t.Helper()
	l.within(ns, func() error {
		c, err := net.Dial("udp", to)
		if err != nil {
			return err
		}
		defer c.Close()
		if _, err = c.Write(payload); errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.ECONNREFUSED) {
			return nil // an immediate rejection is as good as a drop
		}
		return err
	})
}

// receiveAny counts datagrams of either version on port 7.
func (l *lab) receiveAny(ns string) receiver {
	l.t.Helper()
	var c net.PacketConn
	l.within(ns, func() (err error) { c, err = net.ListenPacket("udp", ":7"); return err })
	l.t.Cleanup(func() { _ = c.Close() })
	return receiver{c}
}

func (r receiver) comes(l *lab, send func()) {
	l.t.Helper()
	eventually.True(l.t, "the test's packets are valid", func() bool { send(); return r.arrives() })
	for r.arrives() {
	}
}

// Tunnelled packets are accepted from nodes only: not from a machine outside, and not from a container, whose
// packets leave with its node's address.
func TestForgedTunnelPackets(t *testing.T) {
	onEachDriver(t, testTunnelledPacketsAreTakenFromNodesOnly)
}

func testTunnelledPacketsAreTakenFromNodesOnly(t *testing.T, d Driver, env ...string) {
	for name, six := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name, func(t *testing.T) {
			l := newLabOn(t, six, 2, env...)
			a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2").join(meshNetwork(), "10.255.0.2", "fd00:255::2")
			evil := l.nodes[1].container().process().join(meshNetwork(), "10.255.0.3", "fd00:255::3")
			b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3")
			l.settle(a, evil, b)
			l.addressed(a, evil)
			packets := l.receiveAny(a.ns)
			to, onEngine := netip.AddrPortFrom(l.nodes[0].addr, defaultVXLANPort).String(), l.onEngine(l.nodes[1])
			forged := [][]byte{tunnelled(4097, "10.0.1.3", "10.0.1.2")}
			if len(a.attach[0].Addrs) > 1 {
				forged = append(forged, tunnelled(4097, "fd00:0:0:1::3", "fd00:0:0:1::2"))
			}
			for _, p := range forged {
				packets.comes(l, func() { l.throw(l.nodes[1].ns, to, p) })
				for who, ns := range map[string]string{"a machine outside": l.world, "a container of another node": evil.ns, "a container of this node": a.ns, "a container on another node's engine": onEngine} {
					l.throw(ns, to, p)
					if packets.arrives() {
						t.Errorf("%s was accepted as a node", who)
					}
				}
			}
			// What a container sends to other ports goes through.
			l.echo(l.nodes[0].ns)
			eventually.True(l.t, "the container reaches the node", func() bool { return udpWithin(evil.ns, l.nodes[0].addr.String(), 8, absence) == nil })
			if six { // extension headers that hide the port must not bypass the filter
				l.throwRaw6(evil.ns, l.nodes[0].addr, forged[0])
				if packets.arrives() {
					t.Error("a packet with extension headers was accepted as a node's")
				}
			}
			if drops := l.nodes[1].ask(request{Op: "drops"}).Drops; drops["unknown-peer"] == 0 {
				t.Errorf("not counted: %v", drops)
			}
		})
	}
}

// onEngine creates a container on a network of the node's engine, which masquerades it.
func (l *lab) onEngine(n *node) (ns string) {
	l.t.Helper()
	ns = l.namespace("engine")
	l.ip(n.ns, "link", "add", "docker0", "type", "veth", "peer", "name", "eth0", "netns", ns)
	for where, addrs := range map[string][]string{n.ns: {"172.30.0.1/24", "fd30::1/64"}, ns: {"172.30.0.2/24", "fd30::2/64"}} {
		device := map[string]string{n.ns: "docker0", ns: "eth0"}[where]
		for _, a := range addrs {
			l.ip(where, "addr", "add", a, "dev", device, "nodad")
		}
		l.ip(where, "link", "set", device, "up")
	}
	l.ip(ns, "route", "add", "default", "via", "172.30.0.1")
	l.ip(ns, "-6", "route", "add", "default", "via", "fd30::1")
	l.within(n.ns, func() error {
		l.sh("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward; echo 1 > /proc/sys/net/ipv6/conf/all/forwarding")
		l.sh("nft", "add table inet engine; add chain inet engine post { type nat hook postrouting priority 100; }; add rule inet engine post oifname eth0 masquerade")
		return nil
	})
	return ns
}

// throwRaw6 sends a tunnel's packet with a destination options header.
func (l *lab) throwRaw6(ns string, to netip.Addr, payload []byte) {
	l.t.Helper()
	l.within(ns, func() error {
		fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		options := []byte{0, 0, 1, 4, 0, 0, 0, 0} // PadN
		if err := unix.SetsockoptString(fd, unix.IPPROTO_IPV6, unix.IPV6_DSTOPTS, string(options)); err != nil {
			return err
		}
		return unix.Sendto(fd, payload, 0, &unix.SockaddrInet6{Port: 4789, Addr: to.As16()})
	})
}

// Containers cannot reach other networks by IPv6.
func TestNetworksAreIsolatedByIPv6(t *testing.T) { onEachDriver(t, testNetworksAreIsolatedByIPv6) }

func testNetworksAreIsolatedByIPv6(t *testing.T, d Driver, env ...string) {
	l := newLab(t, 2, env...)
	a := l.nodes[0].container().join(meshNetwork(), "10.255.0.2", "fd00:255::2").join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2")
	near := l.nodes[0].container().join(meshNetwork(), "10.255.0.3", "fd00:255::3").join(userNetwork(2), "10.0.2.3")
	far := l.nodes[1].container().join(meshNetwork(), "10.255.0.4", "fd00:255::4").join(userNetwork(2), "10.0.2.4")
	l.settle(a, near, far)
	l.addressed(a, near, far)
	for what, c := range map[string][2]string{
		"the mesh network, on this node":    {a.ns, "fd00:255::3"},
		"the mesh network, on another node": {a.ns, "fd00:255::4"},
		"another network":                   {a.ns, second(userNetwork(2), 3)},
		"another network, on another node":  {a.ns, second(userNetwork(2), 4)},
		"a machine outside":                 {l.world, "fd00:255::2"},
	} {
		if err := ping(c[0], c[1], 56, absence); err == nil {
			t.Errorf("%s: %s answers", what, c[1])
		}
	}
}

// second returns an address of a network's second subnet.
func second(n Network, i byte) string {
	a := n.Subnets[1].Addr().As16()
	a[15] = i
	return netip.AddrFrom16(a).String()
}

func TestForgedARP(t *testing.T) {
	l := newLab(t, 1)
	n := l.nodes[0]
	victim := n.container().process().join(userNetwork(1), "10.0.1.2")
	evil := n.container().process().join(userNetwork(1), "10.0.1.3")
	other := n.container().process().join(userNetwork(1), "10.0.1.4")
	l.settle(victim, evil, other)
	l.pings(victim.ns, "10.0.1.4")
	claim := []byte{0, 1, 8, 0, 6, 4, 0, 2} // an ARP reply that maps 10.0.1.4 to evil's MAC
	evilMAC, victimMAC := l.mac(evil.ns), l.mac(victim.ns)
	claim = append(append(claim, evilMAC...), 10, 0, 1, 4)
	claim = append(append(claim, victimMAC...), 10, 0, 1, 2)
	for _, dest := range []net.HardwareAddr{victimMAC, {0xff, 0xff, 0xff, 0xff, 0xff, 0xff}} {
		l.injectFrame(evil.ns, append(append(append([]byte{}, dest...), evilMAC...), append([]byte{0x08, 0x06}, claim...)...))
	}
	eventually.True(l.t, "the packet is dropped and counted", func() bool { return n.ask(request{Op: "drops"}).Drops["arp"] >= 2 })
	if table := l.ip(victim.ns, "neigh"); strings.Contains(table, evilMAC.String()) {
		t.Errorf("the victim accepted it:\n%s", table)
	}
	l.pings(victim.ns, "10.0.1.4")
}

// Frames with a VLAN tag are dropped. Sent on to a peer they would enter that VLAN on the nodes' link.
func TestTaggedFrames(t *testing.T) {
	l := directLab(t, false)
	a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2")
	b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	l.becomesDirect(a.ns, "10.0.1.3")
	packets := l.receive(b.ns)
	router, own := routerMAC(), l.mac(a.ns)
	macs := append(append([]byte{}, router[:]...), own...)
	packet := append([]byte{0x08, 0x00}, datagram("10.0.1.2", "10.0.1.3")...)
	packets.comes(l, func() { l.injectFrame(a.ns, append(slices.Clone(macs), packet...)) })
	before := l.nodes[0].ask(request{Op: "drops"}).Drops["not-ip"]
	eventually.True(l.t, "the packet is dropped and counted", func() bool {
		l.injectFrame(a.ns, append(append(slices.Clone(macs), 0x81, 0x00, 0x00, 0x05), packet...))
		return l.nodes[0].ask(request{Op: "drops"}).Drops["not-ip"] > before
	})
	if packets.arrives() {
		t.Error("the frame was delivered")
	}

	// Tunnelled frames with a tag are dropped, too. In a reply to a client, the tag would reach the link of the entry node.
	frame := tunnelled(4097, "10.0.1.2", "10.0.1.3")
	const macsEnd = 8 + 12
	frame = slices.Insert(frame, macsEnd, 0x81, 0x00, 0x00, 0x05)
	before = l.nodes[1].ask(request{Op: "drops"}).Drops["not-ip"]
	eventually.True(l.t, "the tunnelled packet is dropped and counted", func() bool {
		l.throw(l.nodes[0].ns, netip.AddrPortFrom(l.nodes[1].addr, defaultVXLANPort).String(), frame)
		return l.nodes[1].ask(request{Op: "drops"}).Drops["not-ip"] > before
	})
}

// An ICMP error belongs to the connection that it quotes. It must come from a container that could be the
// connection's other end.
func TestForgedICMPErrors(t *testing.T) {
	onEachDriver(t, func(t *testing.T, d Driver, env ...string) {
		l := newLab(t, 1, env...)
		n := l.nodes[0]
		a := n.container().process().join(userNetwork(1), "10.0.1.2")
		b := n.container().process().join(userNetwork(1), "10.0.1.3")
		evil := n.container().process().join(userNetwork(2), "10.0.2.3")
		l.settle(a, b, evil)
		l.receive(b.ns)
		var c *net.UDPConn
		l.within(a.ns, func() (err error) {
			c, err = net.DialUDP("udp4", &net.UDPAddr{Port: 9}, &net.UDPAddr{IP: net.IPv4(10, 0, 1, 3), Port: 7})
			return err
		})
		t.Cleanup(func() { c.Close() })
		refused := func(ns, from string) bool {
			mac := routerMAC()
			node := net.HardwareAddr(mac[:])
			if d == DriverBridge { // both ends of the veth pair have the same MAC
				node = l.mac(ns)
			}
			_, _ = c.Write([]byte("x")) // makes the node track the connection
			packet := unreachable(from, "10.0.1.2", datagram("10.0.1.2", "10.0.1.3"))
			l.inject(ns, l.mac(ns), node, packet)
			time.Sleep(absence)
			_, err := c.Write([]byte("x"))
			return errors.Is(err, syscall.ECONNREFUSED)
		}
		eventually.True(l.t, "the test's errors are valid", func() bool { return refused(b.ns, "10.0.1.3") })
		for range 5 {
			if refused(evil.ns, "10.0.2.3") {
				t.Fatal("a container ended a connection of others")
			}
		}
	})
}

// unreachable returns an ICMP error for a packet: its port is closed.
func unreachable(from, to string, about []byte) []byte {
	p := datagram(from, to)[:20]
	message := append([]byte{3, 3, 0, 0, 0, 0, 0, 0}, about...)
	if len(message)%2 == 1 {
		message = append(message, 0)
	}
	p[3], p[9], p[10], p[11] = byte(20+len(message)), 1, 0, 0
	binary.BigEndian.PutUint16(p[10:], internetSum(p))
	binary.BigEndian.PutUint16(message[2:], internetSum(message))
	return append(p, message...)
}

// internetSum returns the checksum of RFC 1071.
func internetSum(b []byte) uint16 {
	var sum uint32
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}

// injectFrame sends a frame on eth0 of a namespace.
func (l *lab) injectFrame(ns string, frame []byte) {
	l.t.Helper()
	l.within(ns, func() error {
		dev, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: dev.Index})
	})
}

// Through the tunnel, a node reaches containers of another node, but no process of the node itself: the mesh network's gateway
// is an address of each node. The other node's firewall may have rules for the devices on which machines reach it.
func TestTunnelLeadsToContainersOnly(t *testing.T) {
	onEachDriver(t, func(t *testing.T, _ Driver, env ...string) {
		l := newLab(t, 2, env...)
		a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2").join(meshNetwork(), "10.255.0.2", "fd00:255::2")
		b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3").join(meshNetwork(), "10.255.0.3", "fd00:255::3")
		l.settle(a, b)
		packets, own := l.receiveAny(a.ns), l.receiveAny(l.nodes[0].ns)
		to := netip.AddrPortFrom(l.nodes[0].addr, defaultVXLANPort).String()
		packets.comes(l, func() { l.throw(l.nodes[1].ns, to, tunnelled(4097, "10.0.1.3", "10.0.1.2")) })
		for from, gateway := range map[string]string{"10.255.0.3": "10.255.0.1", "10.255.0.2": "10.255.0.1", "fd00:255::3": "fd00:255::1"} {
			l.throw(l.nodes[1].ns, to, tunnelled(meshNetwork().VNI, from, gateway))
			if own.arrives() {
				t.Errorf("a packet from %s through the tunnel reached a process of the node", from)
			}
		}
	})
}

// No external machine can reach a container on the mesh network, even with packets that connection tracking finds invalid.
func TestInvalidPacketsFromOutside(t *testing.T) {
	onEachDriver(t, func(t *testing.T, _ Driver, env ...string) {
		l := newLab(t, 1, env...)
		n := l.nodes[0]
		a := n.container().process().join(meshNetwork(), "10.255.0.2")
		l.settle(a)
		l.ip(l.world, "route", "add", "10.255.0.0/16", "via", n.addr.String())
		var errors4 net.PacketConn
		l.within(a.ns, func() (err error) { errors4, err = net.ListenPacket("ip4:icmp", "0.0.0.0"); return err })
		t.Cleanup(func() { _ = errors4.Close() })
		packets := receiver{errors4}
		ask := func(from, to string) {
			l.within(from, func() error {
				c, err := net.Dial("ip4:icmp", to)
				if err != nil {
					return err
				}
				defer c.Close()
				_, err = c.Write([]byte{0, 0, 0xff, 0xff, 0, 0, 0, 0}) // an unsolicited echo reply
				return err
			})
		}
		packets.comes(l, func() { ask(n.ns, "10.255.0.2") })
		for range 3 {
			ask(l.world, "10.255.0.2")
		}
		if packets.arrives() {
			t.Error("a packet from outside arrived")
		}
	})
}
