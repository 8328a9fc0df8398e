package dataplane

import (
	"fmt"
	"net/netip"
	"os"
	"sync"
	"testing"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/test/support/eventually"
)

// neighbour is a container or a virtual machine on a bridge of a node. Arrays have IPv4 first, then IPv6.
type neighbour struct {
	ns, bridge    string
	addr, gateway [2]netip.Addr
	port          uint16 // of the node, which is forwarded to the neighbour
}

// neighbourRules forward a port and masquerade a bridge, as the engine does.
const neighbourRules = `
table %[1]s %[2]s {
	chain prerouting {
		type nat hook prerouting priority -100;
		fib daddr type local meta l4proto { tcp, udp } th dport %[3]d dnat to %[4]s
	}
	chain postrouting {
		type nat hook postrouting priority 100;
		%[1]s saddr %[5]s oifname != %[2]q masquerade
	}
}`

// script runs shell commands in a namespace.
func (l *lab) script(ns, format string, args ...any) {
	l.t.Helper()
	l.sh("ip", "netns", "exec", ns, "sh", "-ec", fmt.Sprintf(format, args...))
}

// neighbour starts a server on the node's i-th bridge.
func (l *lab) neighbour(n *node, bridge string, i byte) neighbour {
	l.t.Helper()
	b := neighbour{ns: l.namespace("plain"), bridge: bridge, port: 8500 + uint16(i)}
	b.gateway = [2]netip.Addr{netip.AddrFrom4([4]byte{172, 17 + i, 0, 1}), netip.AddrFrom16([16]byte{0xfd, 0x17 + i, 15: 1})}
	l.script(n.ns, "ip link add %[1]s up type bridge; ip link add veth%[2]d up master %[1]s type veth peer name eth0 netns %[3]s", bridge, i, b.ns)
	for v, family := range []string{"ip", "ip6"} {
		b.addr[v] = b.gateway[v].Next()
		bits := b.addr[v].BitLen() / 2
		l.script(n.ns, "ip addr add %s/%d dev %s nodad", b.gateway[v], bits, bridge)
		l.script(b.ns, "ip link set eth0 up; ip addr add %s/%d dev eth0 nodad; ip route add default via %s", b.addr[v], bits, b.gateway[v])
		l.filter(n, fmt.Sprintf(neighbourRules, family, bridge, b.port, netip.AddrPortFrom(b.addr[v], taskPort), b.addr[v]))
	}
	l.serve(b.ns, taskPort)
	return b
}

// Tasks and their neighbours on bridges reach each other, whether or not bridges call the packet filter. The first node's own link
// is a bridge too, as on a host of virtual machines.
func TestNeighbours(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/sys/net/bridge"); err != nil {
		t.Skip("needs the module br_netfilter")
	}
	for _, driver := range []string{"ebpf", "bridge"} {
		t.Run(driver, func(t *testing.T) {
			l := newLab(t, "DATAPLANE_TEST_DRIVER="+driver, "DATAPLANE_TEST_DIRECT=1")
			l.dual, l.transport = true, overlay.TransportDirect
			n := l.nodes[0]
			l.script(n.ns, `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
				ip addr flush dev eth0; ip link add vmbr0 up type bridge; ip link set eth0 master vmbr0
				ip addr add %s/24 dev vmbr0; ip addr add %s/64 dev vmbr0`, n.addr, n.six)
			all := []neighbour{l.neighbour(n, "docker0", 0), l.neighbour(n, "br-0123456789ab", 1), l.neighbour(n, "virbr0", 2)}
			near, far := l.task(n), l.task(l.nodes[1])
			l.change = func(of *node, s *ipvs.State) {
				local := map[*node]*task{n: near, far.node: far}[of]
				s.Clients[0].Addrs = append(s.Clients[0].Addrs, ipvs.ClientAddr{VNI: meshVNI, Addr: local.six})
				for _, svc := range s.Services {
					svc.Backends[0].Local = !l.out[local]
				}
				for _, b := range all {
					if of == n {
						s.NodeAddrs = append(s.NodeAddrs, b.gateway[:]...)
					}
				}
			}
			for _, ns := range []string{near.ns, far.ns, l.client, l.nodes[1].ns} {
				l.serve(ns, taskPort)
			}
			l.settle()
			eventually.True(t, "the nodes use direct routing if they can", func() bool {
				before := l.inTunnels()
				_, err := call(near.ns, "udp4", netip.AddrPortFrom(far.user, taskPort).String(), 1)
				return err == nil && (driver == "bridge" || l.inTunnels() == before)
			})
			for _, backend := range l.tasks {
				l.out = map[*task]bool{near: backend != near, far: backend != far}
				l.settle()
				for on := range 2 {
					l.script(n.ns, "sysctl -qw net.bridge.bridge-nf-call-iptables=%[1]d net.bridge.bridge-nf-call-ip6tables=%[1]d", on)
					l.callNeighbours(fmt.Sprintf("bridge-nf-call %d, backend %s", on, backend.mesh), all, backend)
				}
			}
			l.blame()
		})
	}
}

// callNeighbours makes the calls of TestNeighbours. backend is the task behind the published port.
func (l *lab) callNeighbours(when string, all []neighbour, backend *task) {
	var calls sync.WaitGroup
	defer calls.Wait()
	reaches := func(who, ns string, addr netip.Addr, port uint16, want string) {
		for network, size := range map[string]int{"tcp": 20000, "udp": 1000} {
			calls.Go(func() {
				to := netip.AddrPortFrom(addr, port).String()
				if s, err := call(ns, network, to, size); err != nil {
					l.t.Errorf("%s: %s: %v", when, who, err)
				} else if s.server != want {
					l.t.Errorf("%s: %s: %s %s leads to %s, want %s", when, who, network, to, s.server, want)
				}
			})
		}
	}
	near, far := l.tasks[0], l.tasks[1]
	for v, outside := range []string{clientAddr, clientSix} {
		own, peer := []netip.Addr{near.node.addr, near.node.six}[v], []netip.Addr{far.node.addr, far.node.six}[v]
		reaches("task", near.ns, netip.MustParseAddr(outside), taskPort, l.client)
		reaches("task", near.ns, peer, taskPort, far.node.ns)
		for _, node := range []netip.Addr{own, peer} {
			reaches("task", near.ns, node, published, backend.ns)
			reaches("client", l.client, node, published, backend.ns)
		}
		for _, b := range all {
			reaches("task", near.ns, own, b.port, b.ns)
			reaches("task", near.ns, all[0].gateway[v], b.port, b.ns) // host-gateway
			reaches("task", near.ns, b.addr[v], taskPort, b.ns)
			reaches("task of the peer", far.ns, own, b.port, b.ns)
			for _, node := range []netip.Addr{own, peer, all[0].gateway[v]} {
				reaches(b.bridge, b.ns, node, published, backend.ns)
			}
		}
	}
}
