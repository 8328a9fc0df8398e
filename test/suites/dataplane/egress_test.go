package dataplane

import (
	"errors"
	"flag"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/overlaytest"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

var allEgress = flag.Bool("egress.all", long.Run(), "test fixed outgoing addresses with all pairs of drivers")

// fixed are the addresses from which connections must come.
var fixed = addrs("192.0.2.10", "2001:db8::10")

// egressLab has a task on the node home, and servers outside. Both nodes have a firewall like the engine's.
type egressLab struct {
	*policyLab
	c             *task
	home, gateway *node
}

func newEgressLab(t *testing.T, setup string) *egressLab {
	words := strings.Fields(setup)
	l := &egressLab{policyLab: &policyLab{lab: newMixedLab(t, [2][]string{{"DATAPLANE_TEST_DRIVER=" + words[0]}, {"DATAPLANE_TEST_DRIVER=" + words[1]}})}}
	l.dual, l.pairs, l.resolver, l.home, l.gateway = true, slices.Contains(words, "encrypted"), policyResolver, l.nodes[0], l.nodes[1]
	for _, n := range l.nodes {
		l.serveAt(n.ns, n.addrs(), taskPort)
		l.reversePath(n.ns, "1")
		l.nft(n.ns, "table ip filter { chain DOCKER-USER { }; chain FORWARD { type filter hook forward priority 0; policy drop; jump DOCKER-USER; }; }")
	}
	l.reversePath(l.client, "0") // so that it sees untranslated packets
	l.c = l.taskOn(l.home, false)
	l.live(l.c)
	l.settle()
	l.serve(l.c.ns, taskPort)
	l.serveAt(l.client, outside, taskPort)
	l.hold(l.gateway, "add")
	eventually.True(t, "the task reaches the outside", func() bool { return strings.Contains(l.nft(l.home.ns, "list table ip filter"), "mv*") })
	return l
}

func (l *egressLab) reversePath(ns, mode string) {
	l.sh("ip", "netns", "exec", ns, "sh", "-c", "for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo "+mode+" >$f; done")
}

// hold adds or deletes the fixed addresses.
func (l *egressLab) hold(n *node, verb string) {
	for _, a := range fixed {
		l.ip(n.ns, "addr", verb, netip.PrefixFrom(a, a.BitLen()).String(), "dev", "eth0", "nodad", "preferred_lft", "0")
	}
	l.ip(l.client, "neigh", "flush", "all")
}

func (l *egressLab) set(n *node, egress overlay.Exits) {
	l.t.Helper()
	s := l.overlayOf(n)
	s.Exits = egress
	l.ask(n, request{Overlay: &s})
}

func (l *egressLab) egress(other netip.Addr, sources []netip.Addr) (out []overlay.Exit) {
	for v, a := range l.c.onMesh() {
		out = append(out, overlay.Exit{TaskID: l.c.ns, Addr: a, Node: other, Source: sources[v]})
	}
	return out
}

// through makes a node the task's gateway.
func (l *egressLab) through(n *node, sources []netip.Addr) {
	l.t.Helper()
	l.set(l.gateway, overlay.Exits{Remote: l.egress(l.home.addr, sources)})
	l.set(l.home, overlay.Exits{Local: l.egress(n.addr, sources), Direct: slices.Concat(l.home.addrs(), l.gateway.addrs())})
}

func server(a netip.Addr) string { return netip.AddrPortFrom(a, taskPort).String() }

func (l *egressLab) comesFrom(want, to []netip.Addr) {
	l.t.Helper()
	for v := range want {
		for network, size := range map[string]int{"tcp": 200_000, "udp": 100} {
			s, err := call(l.c.ns, network, server(to[v]), size)
			if l.check(err); s.seen.Addr() != want[v] {
				l.t.Fatalf("%s to %s comes from %s, want %s", network, to[v], s.seen, want[v])
			}
		}
	}
}

// leaksNothing checks that no datagram of the task gets outside, with any source.
func (l *egressLab) leaksNothing(when string) {
	l.t.Helper()
	var sink net.PacketConn
	l.check(in(l.client, func() (err error) { sink, err = net.ListenPacket("udp", ":7"); return err }))
	defer sink.Close()
	send := func(ns string, to netip.Addr) {
		l.check(in(ns, func() error {
			c, err := net.Dial("udp", netip.AddrPortFrom(to, 7).String())
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Write([]byte(ns))
			return err
		}))
	}
	for _, to := range outside {
		send(l.c.ns, to)
		send(l.gateway.ns, to) // it arrives later
		l.check(sink.SetDeadline(deadline()))
		buf := make([]byte, 100)
		n, from, err := sink.ReadFrom(buf)
		if l.check(err); string(buf[:n]) != l.gateway.ns {
			l.t.Fatalf("%s: a datagram has arrived from %s", when, from)
		}
	}
}

func TestEgress(t *testing.T) {
	t.Parallel()
	setups := []string{"ebpf bridge", "bridge ebpf encrypted", "ebpf ebpf encrypted"}
	if *allEgress {
		setups = append(setups, "ebpf ebpf", "bridge ebpf", "ebpf bridge encrypted", "bridge bridge")
	}
	for _, setup := range setups {
		t.Run(setup, func(t *testing.T) {
			l := newEgressLab(t, setup)
			defer l.blame()
			l.openFlowsFollow()
			l.carriesAll()
			l.survivesMoves()
			l.failsClosed()
			l.obeysPolicy()
			l.leavesNothing()
		})
	}
}

func (l *egressLab) openFlowsFollow() {
	flow, err := dial(l.c.ns, "udp", "", server(outside[0]))
	l.check(err)
	defer flow.Close()
	sees := func(want []netip.Addr) {
		l.t.Helper()
		l.comesFrom(want, outside)
		if l.check(flow.greet("udp")); flow.seen.Addr() != want[0] {
			l.t.Fatalf("an open flow comes from %s, want %s", flow.seen, want[0])
		}
	}
	l.through(l.gateway, fixed)
	sees(fixed)
	l.through(l.gateway, make([]netip.Addr, 2))
	sees(l.gateway.addrs())
	l.set(l.home, overlay.Exits{Unbound: []string{l.c.ns}})
	sees(l.home.addrs())
	l.through(l.gateway, fixed)
	sees(fixed)
}

func (l *egressLab) carriesAll() {
	l.check(ping(l.c.ns, clientAddr))
	l.comesFrom(l.home.addrs(), l.gateway.addrs())
	l.serveAt(l.gateway.ns, fixed, taskPort)
	l.comesFrom(l.c.onMesh(), fixed) // stands for another address of the gateway
	for v, to := range outside {
		for _, n := range l.nodes {
			l.says("tcp", n.addrs()[v], to.String(), 1)
			l.says("udp", n.addrs()[v], to.String(), 1)
		}
		if _, err := call(l.c.ns, "udp", netip.AddrPortFrom(to, 9).String(), 1); !errors.Is(err, syscall.ECONNREFUSED) {
			l.t.Errorf("a closed port of %s: %v, want a refusal", to, err)
		}
		s, err := dial(l.c.ns, "udp", "", server(to))
		l.check(err)
		_, _ = s.Write(make([]byte, 5000)) // the response may be lost, and teach the server the MTU
		_ = s.Close()
		_, err = call(l.c.ns, "udp", server(to), 5000)
		l.check(err)
	}
	var wire *overlaytest.Wire
	if l.pairs {
		wire = l.tap(l.home, [2]string{clientAddr, l.c.mesh.String()}, [2]string{clientSix, l.c.six.String()})
	}
	for _, to := range outside { // only the gateway's ICMP errors tell the task of this MTU
		l.ip(l.gateway.ns, "route", "add", to.String(), "dev", "eth0", "mtu", "1300")
	}
	l.comesFrom(fixed, outside)
	if wire != nil {
		l.check(wire.OnlySealed())
	}
}

// survivesMoves moves the addresses to the task's node and back. The new gateway picks a connection up from the task's next packet.
func (l *egressLab) survivesMoves() {
	s, err := dial(l.c.ns, "tcp", "", server(outside[0]))
	l.check(err)
	defer s.Close()
	for _, move := range [][2]*node{{l.gateway, l.home}, {l.home, l.gateway}} {
		l.hold(move[0], "del")
		l.set(l.gateway, overlay.Exits{}) // it forgets its connections, as in a power cut
		l.through(move[1], fixed)
		l.check(s.SetDeadline(time.Now().Add(time.Minute)))
		_, err = s.Write([]byte{1}) // before the server can send anything, which would get a reset
		l.check(err)
		l.hold(move[1], "add")
		_, err = s.Read(make([]byte, 1))
		l.check(err)
		l.comesFrom(fixed, outside)
	}
}

func (l *egressLab) failsClosed() {
	l.set(l.gateway, overlay.Exits{})
	l.leaksNothing("the gateway does not know the task")
	l.through(l.gateway, fixed)
	l.home.kill()
	l.start(l.home)
	l.comesFrom(fixed, outside)
	for when, egress := range map[string]overlay.Exits{"the task is not listed": {}, "no gateway": {Local: l.egress(netip.Addr{}, fixed)}} {
		l.set(l.home, egress)
		l.leaksNothing(when)
		if _, err := call(l.c.ns, "tcp", server(outside[0]), 1); !errors.Is(err, syscall.ENETUNREACH) {
			l.t.Errorf("%s: %v, want an unreachable network", when, err)
		}
		l.says("tcp", l.home.addr, clientAddr, 1)
	}
	for i, n := range []*node{l.gateway, l.home, l.home} {
		if i == 2 {
			l.reversePath(n.ns, "0")
			n.kill() // the next daemon reads the kernel at once
			l.start(n)
			l.settle()
		}
		l.through(l.gateway, fixed)
		l.says("tcp", l.home.addr, clientAddr, 1)
		l.check(n.pause())
		l.nft(n.ns, "flush ruleset; table ip filter { chain DOCKER-USER { }; }; table inet host { chain out { type nat hook postrouting priority 100; oifname eth0 masquerade; }; }")
		l.leaksNothing("the firewall was replaced")
		l.check(n.cmd.Process.Signal(syscall.SIGCONT))
		l.await("the rules are restored", func() bool { return strings.Contains(l.nft(n.ns, "list tables"), nft.EgressTable) })
		l.through(l.gateway, fixed) // waits for the rest of the repair
		l.comesFrom(fixed, outside)
	}
	l.check(l.home.pause())
	l.ip(l.home.ns, "-4", "rule", "del", "priority", "106")
	l.ip(l.home.ns, "-6", "rule", "del", "priority", "106")
	l.leaksNothing("the routing rules were deleted")
	l.check(l.home.cmd.Process.Signal(syscall.SIGCONT))
	l.await("the routing rules are restored", func() bool {
		return strings.Count(l.sh("ip", "-n", l.home.ns, "-4", "rule")+l.sh("ip", "-n", l.home.ns, "-6", "rule"), "106:") == 2
	})
	l.through(l.gateway, fixed)
}

// allowOnlyServers gives a task with these addresses a policy.
func (l *lab) allowOnlyServers(c *task, own ...netip.Addr) {
	to, err := policy.ParseTo("outside:7000,outside:7000/udp")
	l.check(err)
	w := &policy.Workload{ID: "billing", Kind: policy.Service, Name: "billing", Policy: policy.Policy{To: policy.Side{Closed: true, Rules: to}}}
	for _, a := range own {
		w.Addresses = append(w.Addresses, policy.Address{VNI: meshVNI, Addr: a, Task: c.ns, Local: true})
	}
	l.ask(c.node, request{Filter: &filterCall{Set: &policy.State{IngressVNI: meshVNI, Gateways: gateways, Workloads: []*policy.Workload{w}}}})
}

func (l *egressLab) obeysPolicy() {
	l.allowOnlyServers(l.c, l.c.onMesh()...)
	l.comesFrom(fixed, outside)
	l.leaksNothing("no rule allows the port")
}

func (l *egressLab) leavesNothing() {
	for _, n := range l.nodes {
		l.set(n, overlay.Exits{Unbound: []string{l.c.ns}})
		all := l.sh("ip", "netns", "exec", n.ns, "sh", "-c", "nft list tables; ip rule; ip -6 rule; ip route show table all; ip neigh show nud permanent")
		for _, ours := range []string{"meshd_egress", "lookup 1694", "table 1694", "blackhole", "107:", "02:6d:65:73:68:65"} {
			if strings.Contains(all, ours) {
				l.t.Errorf("%s is left:\n%s", ours, all)
			}
		}
	}
}
