package overlay

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// packets returns how many packets a device in a namespace has received and sent.
func (l *lab) packets(ns, device string) (received, sent int) {
	l.t.Helper()
	l.within(ns, func() error {
		fields := strings.Fields(l.sh("grep", device+":", "/proc/thread-self/net/dev"))
		_, err := fmt.Sscan(fields[2]+" "+fields[10], &received, &sent)
		return err
	})
	return received, sent
}

// resent returns how many TCP segments a namespace has retransmitted.
func (l *lab) resent(ns string) (segments int) {
	l.t.Helper()
	l.within(ns, func() (err error) {
		names, values, _ := strings.Cut(l.sh("grep", "^Tcp:", "/proc/thread-self/net/snmp"), "\n")
		segments, err = strconv.Atoi(strings.Fields(values)[slices.Index(strings.Fields(names), "RetransSegs")])
		return err
	})
	return segments
}

// shortcuts runs traffic, and reports whether most packets that the container received and sent bypassed its node's VXLAN device.
func (c *container) shortcuts(traffic func()) (in, out bool) {
	c.lab.t.Helper()
	count := func() (in, out int) {
		received, sent := c.lab.packets(c.ns, "eth0")
		unpacked, packed := c.lab.packets(c.node.ns, "mesh-vx0")
		return received - 2*unpacked, sent - 2*packed
	}
	inBefore, outBefore := count()
	traffic()
	inAfter, outAfter := count()
	return inAfter > inBefore, outAfter > outBefore
}

// pair returns two containers on two nodes that use the tunnel.
func (l *lab) pair() (a, b *container) {
	a = l.nodes[0].container().join(userNetwork(1), "10.0.1.2")
	b = l.nodes[1].container().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	l.pings(a.ns, "10.0.1.3")
	return a, b
}

// exchangeDatagrams sends datagrams back and forth between the containers of pair. Each must arrive, since nothing repeats it.
func (l *lab) exchangeDatagrams(a, b *container, size int) {
	l.t.Helper()
	var ends [2]net.Conn
	addrs := [2]*net.UDPAddr{{IP: net.IPv4(10, 0, 1, 2), Port: 9000}, {IP: net.IPv4(10, 0, 1, 3), Port: 9000}}
	for i, ns := range []string{a.ns, b.ns} {
		l.within(ns, func() (err error) {
			ends[i], err = net.DialUDP("udp", addrs[i], addrs[1-i])
			return err
		})
		defer ends[i].Close()
		l.check(ends[i].SetDeadline(time.Now().Add(patience)))
	}
	got := make([]byte, size+1)
	for i := range 100 {
		sent := strings.Repeat(string(rune('a'+i%26)), size)
		_, err := ends[i%2].Write([]byte(sent))
		l.check(err)
		n, err := ends[1-i%2].Read(got)
		l.check(err)
		if string(got[:n]) != sent {
			l.t.Fatalf("datagram %d has arrived as %.20q, with %d of %d bytes", i, got[:n], n, size)
		}
	}
}

// Busy connections bypass the VXLAN device. A node without eBPF checks their headers with the kernel's code.
func TestShortcut(t *testing.T) {
	need.Programs(t, "ethtool")
	parallel(t)
	for name, env := range map[string][2][]string{"tcx": {}, "clsact to bridge": {{"OVERLAY_TEST_NOTCX=1"}, {onBridge}}} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, 1, env[0]...)
			l.nodes = append(l.nodes, l.newNode(2, env[1]))
			a, b := l.pair()
			for _, ns := range []string{a.ns, b.ns} { // on a slow processor, tail loss probes repeat segments that were not lost
				l.sh("ip", "netns", "exec", ns, "sh", "-c", "echo 0 >/proc/sys/net/ipv4/tcp_early_retrans")
			}
			l.echo(b.ns)
			c, err := dial(a.ns, "tcp", "10.0.1.3:7", patience)
			l.check(err)
			defer c.Close()
			_, err = fmt.Fscanln(c, new(string))
			l.check(err)
			// TCP would hide the loss of packets, since it repeats them through the kernel.
			talk := func(size int) (in, out, lossless bool) {
				before := l.resent(a.ns) + l.resent(b.ns)
				in, out = a.shortcuts(func() {
					for range 50 {
						l.check(exchange(c, size))
					}
				})
				resent := l.resent(a.ns)+l.resent(b.ns) != before
				t.Logf("%d bytes: shortcut in %v, out %v; segments resent: %v", size, in, out, resent)
				return in, out, !resent
			}
			for _, offloads := range []string{"on", "off"} { // when off, the kernel splits packets, and computes and verifies checksums
				for _, n := range l.nodes {
					l.sh("ip", "netns", "exec", n.ns, "ethtool", "-K", "eth0", "tx", offloads, "rx", offloads)
				}
				eventually.True(l.t, "short packets take the shortcut with offloads "+offloads, func() bool {
					in, out, lossless := talk(16)
					return in && out && lossless
				})
				eventually.True(l.t, "long packets are sent by the shortcut with offloads "+offloads, func() bool {
					_, out, lossless := talk(20000)
					return out && lossless
				})
				for _, size := range []int{1, 1400} {
					eventually.True(l.t, fmt.Sprint("datagrams of ", size, " bytes take the shortcut with offloads ", offloads), func() bool {
						in, out := a.shortcuts(func() { l.exchangeDatagrams(a, b, size) })
						return in && out
					})
				}
			}
			need.Kernel(t, need.IPsecPolicies)
			a.node.xfrm("add proto udp dir out tmpl proto esp mode transport level use") // without keys, packets leave unencrypted
			eventually.True(l.t, "IPsec policies end the shortcut", func() bool {
				in, out, _ := talk(16)
				return !in && !out
			})
		})
	}
}

// A container may pass a merged packet on, also into a tunnel of its own. The segments must have the size that they had before.
func TestMergedPacketsCanBeForwarded(t *testing.T) {
	need.Programs(t, "ethtool")
	parallel(t)
	l := newLab(t, 2)
	a, b := l.pair()
	behind := l.nodes[1].container().ns
	l.sh("ip", "-n", b.ns, "link", "add", "inner", "up", "type", "veth", "peer", "name", "eth9", "netns", behind)
	const end = `ip address add 198.51.100.$1/24 dev $0; ip link set $0 mtu 2000 up; ethtool -K $0 tx off >/dev/null
		ip link add nested up mtu 1450 type vxlan id 1 remote 198.51.100.$((3 - $1)) dstport 4790; ip address add 192.0.2.$1/24 dev nested
		`
	l.sh("ip", "netns", "exec", behind, "sh", "-ec", end+"ip route add default via 192.0.2.1", "eth9", "2")
	l.sh("ip", "netns", "exec", b.ns, "sh", "-ec", end+`echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip t { chain c { type nat hook prerouting priority 0; tcp dport 7 dnat to 192.0.2.2; }; }'`, "inner", "1")
	l.sh("ip", "netns", "exec", a.ns, "sh", "-c", "echo 0 >/proc/sys/net/ipv4/tcp_early_retrans")
	l.echo(behind)
	c, err := dial(a.ns, "tcp", "10.0.1.3:7", patience)
	l.check(err)
	defer c.Close()
	_, err = fmt.Fscanln(c, new(string))
	l.check(err)
	eventually.True(l.t, "long packets pass the container without loss", func() bool {
		before := l.resent(a.ns)
		for range 20 {
			l.check(exchange(c, 20000))
		}
		return l.resent(a.ns) == before
	})
}

// The programs keep 1,024 decisions. Connections that share a place must not get each other's packets.
func TestMoreConnectionsThanDecisions(t *testing.T) {
	parallel(t)
	l := newLab(t, 2)
	a, remote := l.pair()
	local := l.nodes[0].container().join(userNetwork(1), "10.0.1.4")
	l.settle(a, remote, local)
	l.echo(remote.ns)
	l.echo(local.ns)
	var open []net.Conn
	for i := range 2048 {
		c, err := dial(a.ns, "tcp", fmt.Sprintf("10.0.1.%d:7", 3+i%2), patience)
		l.check(err)
		t.Cleanup(func() { _ = c.Close() })
		_, err = fmt.Fscanln(c, new(string))
		l.check(err)
		open = append(open, c)
	}
	for _, c := range slices.Repeat(open, 3) {
		l.check(c.SetDeadline(time.Now().Add(patience)))
		l.check(exchange(c, 16))
	}
}

// flood sends TCP segments of one connection until the test ends. Unlike a real connection, it does not pause if they are lost.
func (l *lab) flood(ns, to string) {
	l.t.Helper()
	c, err := dial(ns, "ip4:tcp", to, patience)
	l.check(err)
	const reset = 4 // gets no answer
	segment := []byte{0, 9, 0, 7, 12: 5 << 4, 13: reset, 19: 0}
	from, dst := netip.MustParseAddr(c.LocalAddr().String()), netip.MustParseAddr(to)
	pseudoHeader := slices.Concat(from.AsSlice(), dst.AsSlice(), []byte{0, unix.IPPROTO_TCP, 0, byte(len(segment))})
	binary.BigEndian.PutUint16(segment[16:], internetSum(append(pseudoHeader, segment...)))
	var sending sync.WaitGroup
	l.t.Cleanup(func() { _ = c.Close(); sending.Wait() })
	sending.Go(func() {
		for range time.Tick(time.Millisecond / 4) {
			if _, err := c.Write(segment); err != nil {
				return
			}
		}
	})
}

// The shortcut does only what the nodes' packet filters allow.
func TestShortcutObeysFirewall(t *testing.T) {
	l := newLab(t, 2)
	a, b := l.pair()
	var segments receiver
	l.within(b.ns, func() (err error) { segments.c, err = net.ListenPacket("ip4:tcp", ""); return err })
	defer segments.c.Close()
	l.flood(a.ns, "10.0.1.3")
	takesShortcut := func() {
		t.Helper()
		some := func() {
			for range 200 {
				if !segments.arrives() {
					return
				}
			}
		}
		eventually.True(l.t, "the sender takes the shortcut", func() bool { _, out := a.shortcuts(some); return out })
		eventually.True(l.t, "the receiver takes the shortcut", func() bool { in, _ := b.shortcuts(some); return in })
	}
	deny := func(n *node, hook, match string) {
		l.nft(n, fmt.Sprintf("add table ip wall; add chain ip wall c { type filter hook %s priority 0; }; add rule ip wall c %s udp dport %d drop",
			hook, match, defaultVXLANPort))
	}
	for hook, n := range map[string]*node{"output": a.node, "input": b.node} {
		takesShortcut()
		deny(n, hook, "")
		eventually.True(l.t, "a rule in "+hook+" stops the packets", func() bool { return !segments.arrives() })
		l.nft(n, "delete table ip wall")
	}

	// The tunnel is open on the private device only. A packet on the public one has the same addresses as those that pass.
	public := l.namespace("public")
	l.ip(b.node.ns, "link", "add", "eth1", "up", "type", "veth", "peer", "name", "eth0", "netns", public)
	l.ip(b.node.ns, "addr", "add", "203.0.113.2/24", "dev", "eth1")
	l.ip(public, "link", "set", "eth0", "up")
	l.sh("ip", "netns", "exec", b.node.ns, "sh", "-c", "for d in all eth1; do echo 0 >/proc/sys/net/ipv4/conf/$d/rp_filter; done")
	eventually.True(l.t, "the public device has the program", func() bool {
		return len(b.node.hooks("underlay")) == 2 || strings.Contains(b.node.tc("filter show dev eth1 ingress"), "mesh-underlay")
	})
	var device *net.Interface
	l.within(b.node.ns, func() (err error) { device, err = net.InterfaceByName("eth1"); return err })
	packet, source := outerPacket(a.node, b.node, tunnelled(4097, "10.0.1.2", "10.0.1.3")), l.mac(a.node.ns)
	datagrams := l.receive(b.ns)
	datagrams.comes(l, func() { l.inject(public, source, device.HardwareAddr, packet) })
	deny(b.node, "input", "iifname eth1")
	takesShortcut()
	for range 100 {
		l.inject(public, source, device.HardwareAddr, packet)
	}
	if datagrams.arrives() {
		t.Error("a packet passed a device on which the tunnel's port is closed")
	}
}

// outerPacket returns an IPv4 packet from one node to the tunnel's port of another.
func outerPacket(from, to *node, payload []byte) []byte {
	udp := slices.Concat([]byte{0, 9, defaultVXLANPort >> 8, defaultVXLANPort & 0xff, 0, byte(8 + len(payload)), 0, 0}, payload)
	ip := slices.Concat([]byte{0x45, 0, 0, byte(20 + len(udp)), 0, 0, 0, 0, 64, 17, 0, 0}, from.addr.AsSlice(), to.addr.AsSlice())
	sum := internetSum(ip)
	ip[10], ip[11] = byte(sum>>8), byte(sum)
	return append(ip, udp...)
}
