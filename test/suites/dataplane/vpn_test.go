package dataplane

import (
	"bytes"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay"
)

// vpnDevice is the name of a VPN's device on both machines. vpnMTU and vpnTable are as in Tailscale.
const (
	vpnDevice = "vpn0"
	vpnMTU    = "1280"
	vpnTable  = "52"
)

// vpnEnd is a machine in a VPN.
type vpnEnd struct {
	ns string
	// outer is its address outside of the VPN.
	outer     string
	addr, six netip.Addr
}

func vpnEndOf(ns, outer string, i byte) vpnEnd {
	return vpnEnd{ns, outer, netip.AddrFrom4([4]byte{100, 64, 0, i}), netip.AddrFrom16([16]byte{0xfd, 0x7a, 15: i})}
}

// vpnKinds are the arguments of "ip link add" for devices that only some kernels have.
var vpnKinds = map[string]string{
	"gre":    "type gre local LOCAL remote REMOTE",
	"ip6tnl": "type ip6tnl mode any local LOCAL remote REMOTE",
}

// vpn connects two machines by devices without an Ethernet header. Their routes are in a table of their own. The returned function removes the devices.
func (l *lab) vpn(kind string, a, b vpnEnd) (remove func()) {
	l.t.Helper()
	ends := map[vpnEnd]vpnEnd{a: b, b: a}
	if kind == "tun" {
		remove = l.tunPair(a.ns, b.ns)
	} else {
		for own, other := range ends {
			l.ip(own.ns, "link add", vpnDevice, strings.NewReplacer("LOCAL", own.outer, "REMOTE", other.outer).Replace(vpnKinds[kind]))
		}
		remove = func() {
			for own := range ends {
				l.ip(own.ns, "link del", vpnDevice)
			}
		}
	}
	for own, other := range ends {
		l.ip(own.ns, "link set", vpnDevice, "mtu", vpnMTU, "up")
		l.ip(own.ns, "addr add", own.addr.String(), "dev", vpnDevice)
		l.ip(own.ns, "addr add", own.six.String(), "dev", vpnDevice, "nodad")
		for family, to := range map[string]netip.Addr{"-4": other.addr, "-6": other.six} {
			l.ip(own.ns, family, "rule add lookup", vpnTable)
			l.ip(own.ns, family, "route add", to.String(), "dev", vpnDevice, "table", vpnTable)
		}
	}
	return remove
}

// ip runs ip(8) in a namespace. Each argument may have several words.
func (l *lab) ip(ns string, args ...string) {
	l.t.Helper()
	l.sh("ip", strings.Fields("-n "+ns+" "+strings.Join(args, " "))...)
}

// tunPair creates a TUN device in each of two namespaces, and copies packets between them until the test ends or remove is called.
func (l *lab) tunPair(a, b string) (remove func()) {
	l.t.Helper()
	ends := [2]*os.File{l.tun(a), l.tun(b)}
	var relays sync.WaitGroup
	for i, from := range ends {
		relays.Go(func() {
			buf := make([]byte, 1<<16)
			for {
				n, err := from.Read(buf)
				if err != nil {
					return
				}
				_, _ = ends[1-i].Write(buf[:n]) // fails while the device is down
			}
		})
	}
	remove = sync.OnceFunc(func() {
		_, _ = ends[0].Close(), ends[1].Close()
		relays.Wait()
	})
	l.t.Cleanup(remove)
	return remove
}

func (l *lab) tun(ns string) *os.File {
	l.t.Helper()
	request, err := unix.NewIfreq(vpnDevice)
	l.check(err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	var fd int
	l.check(in(ns, func() (err error) {
		if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
			return err
		}
		return unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}))
	return os.NewFile(uintptr(fd), vpnDevice)
}

// eachDriver runs a test with eBPF and without.
func eachDriver(t *testing.T, test func(t *testing.T, l *lab), env ...string) {
	for name, driver := range map[string]string{"ebpf": "", "bridge": "DATAPLANE_TEST_DRIVER=bridge"} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, append(env, driver)...)
			defer l.blame()
			test(t, l)
		})
	}
}

// only makes c the only backend.
func (l *lab) only(c *task) {
	l.t.Helper()
	for _, other := range l.tasks {
		l.out[other] = other != c
	}
	l.settle()
}

// serves checks that a client reaches the task through a published port over TCP and UDP, with small and large messages, and that the task sees its address.
func (l *lab) serves(c *task, ns string, from, to netip.Addr) {
	l.t.Helper()
	at := netip.AddrPortFrom(to, published).String()
	l.await("an answer from "+at, func() bool {
		_, err := call(ns, "tcp", at, 1)
		return err == nil
	})
	for network, size := range map[string]int{"tcp": 200_000, "udp": 1000} {
		if s, err := call(ns, network, at, size); err != nil || s.server != c.ns || s.seen.Addr() != from {
			l.t.Errorf("%s to %s: %+v, %v; want the task %s and the client %s", network, at, s, err, c.ns, from)
		}
	}
	s, err := dial(ns, "udp", "", at)
	l.check(err)
	defer s.Close()
	wait := time.Duration(0)
	l.await("datagrams in fragments from "+at, func() bool {
		wait += 50 * time.Millisecond // a datagram is lost until its sender learns the MTU
		l.check(s.SetDeadline(time.Now().Add(wait)))
		return s.mirrors("udp", bytes.Repeat([]byte("x"), 5000)) == nil
	})
}

func TestPublishedPortThroughVPN(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, l *lab) { testPublishedPortThroughVPN(t, l, "tun") }, "DATAPLANE_TEST_DIRECT=1")
}

// The same with the kernel's own tunnels.
func TestPublishedPortThroughIPTunnels(t *testing.T) {
	t.Parallel()
	for kind := range vpnKinds {
		t.Run(kind, func(t *testing.T) {
			if out, err := exec.Command("unshare", "--net", "ip", "link", "add", vpnDevice, "type", kind, "external").CombinedOutput(); err != nil {
				t.Skipf("no %s (%s); run this test with test/programs/vm", kind, out)
			}
			l := newLab(t, "DATAPLANE_TEST_DIRECT=1")
			defer l.blame()
			testPublishedPortThroughVPN(t, l, kind)
		})
	}
}

func testPublishedPortThroughVPN(t *testing.T, l *lab, kind string) {
	l.dual, l.transport = true, overlay.TransportDirect
	n := l.nodes[0]
	near, far := l.task(n), l.task(l.nodes[1])
	l.serve(near.ns, taskPort)
	l.serve(far.ns, taskPort)
	l.serve(n.ns, taskPort)
	entry, client := vpnEndOf(n.ns, n.addr.String(), 1), vpnEndOf(l.client, clientAddr, 100)
	if kind == "ip6tnl" {
		entry.outer, client.outer = n.six.String(), clientSix
	}
	l.change = func(on *node, s *ipvs.State) {
		if on == n {
			s.NodeAddrs = append(s.NodeAddrs, entry.addr, entry.six)
		}
		s.TunnelAddr = on.addr
		for i := range s.Services {
			s.Services[i].DirectReturn = s.Services[i].Published()
		}
	}
	l.settle()
	l.ip(far.node.ns, "route add default via 192.0.2.254") // which does not lead to the client
	for _, c := range []*task{near, far} {
		remove := l.vpn(kind, entry, client) // a new device each time
		l.only(c)
		l.serves(c, l.client, client.addr, entry.addr)
		l.serves(c, l.client, client.six, entry.six)
		if c == near {
			remove()
			for _, ns := range []string{n.ns, l.client} {
				l.ip(ns, "-4 rule del lookup", vpnTable)
				l.ip(ns, "-6 rule del lookup", vpnTable)
			}
		}
	}
	for _, network := range []string{"tcp", "udp"} {
		if s, err := call(l.client, network, netip.AddrPortFrom(entry.addr, taskPort).String(), 5000); err != nil || s.server != n.ns {
			t.Errorf("%s to a process of the node: %+v, %v", network, s, err)
		}
	}

	// The node routes for the VPN. Answers to calls of its cluster address must not return directly from the other node.
	if !l.bridge() {
		l.await("the nodes send direct frames", func() bool {
			before := l.inTunnels()
			_, err := call(near.ns, "tcp", netip.AddrPortFrom(far.user, taskPort).String(), 1)
			return err == nil && l.inTunnels() == before
		})
	}
	if kind == "tun" { // other tunnels need the direct route to the node
		l.ip(l.client, "route add", n.addr.String(), "dev", vpnDevice, "table", vpnTable)
		l.serves(far, l.client, client.addr, n.addr)
	}

	if !l.bridge() {
		l.sh("ip", "netns", "exec", n.ns, "nft", "add table inet own; add chain inet own input { type filter hook input priority 0; };"+
			" add rule inet own input iifname "+vpnDevice+" tcp dport 8080 reject with tcp reset")
		if _, err := call(l.client, "tcp", netip.AddrPortFrom(entry.addr, published).String(), 1); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("with a rule that rejects the VPN's clients: %v, want the connection refused", err)
		}
	}
}

// bridge reports whether the nodes run without eBPF.
func (l *lab) bridge() bool { return strings.Contains(strings.Join(l.env, " "), "DRIVER=bridge") }

// The nodes reach each other only through a VPN, whose routes appear after the overlay has started.
func TestVPNBetweenNodes(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, l *lab) {
		l.dual, l.transport = true, overlay.TransportDirect
		a, b := vpnEndOf(l.nodes[0].ns, "", 1), vpnEndOf(l.nodes[1].ns, "", 2)
		public := l.nodes[0].addr
		l.nodes[0].addr, l.nodes[1].addr = a.addr, b.addr
		l.change = func(n *node, s *ipvs.State) {
			if n == l.nodes[0] {
				s.NodeAddrs = append(s.NodeAddrs, public)
			}
		}
		for _, n := range l.nodes {
			l.ip(n.ns, "route add default via", clientAddr)
		}
		caller, server := l.task(l.nodes[0]), l.task(l.nodes[1])
		l.live(caller)
		l.live(server)
		l.only(server)
		l.vpn("tun", a, b)
		l.serve(server.ns, taskPort)
		for _, c := range l.tasks {
			l.await("the MTU of containers fits into the VPN", func() bool {
				return strings.Contains(l.sh("ip", "-n", c.ns, "link", "show", "eth1"), " mtu 1230 ")
			})
		}
		for network, size := range map[string]int{"tcp": 200_000, "udp": 5000} {
			if _, err := call(caller.ns, network, netip.AddrPortFrom(netip.MustParseAddr(vip), taskPort).String(), size); err != nil {
				t.Errorf("through the virtual IP: %v", err)
			}
		}
		l.serves(server, l.client, netip.MustParseAddr(clientAddr), public)
		l.serves(server, l.client, netip.MustParseAddr(clientSix), l.nodes[0].six)
	}, "DATAPLANE_TEST_DIRECT=1")
}
