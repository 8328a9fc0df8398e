package overlay

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/eventually"
)

// sysctl changes settings of the node, given as name=value.
func (n *node) sysctl(settings ...string) {
	n.lab.t.Helper()
	n.lab.sh("ip", append([]string{"netns", "exec", n.ns, "sysctl", "-qw"}, settings...)...)
}

// privateLink connects a machine to a second device of the node. It and the world have routes to each other through the node.
func (l *lab) privateLink(n *node) (addrs []string) {
	ns := l.namespace("private")
	l.ip(n.ns, "link", "add", "eth1", "up", "type", "veth", "peer", "name", "eth0", "netns", ns)
	l.ip(ns, "link", "set", "eth0", "up")
	// The node needs a link-local address to solicit neighbours for forwarded packets. The automatic one is tentative for about 2 s.
	l.ip(n.ns, "addr", "add", "fe80::1/64", "dev", "eth1", "nodad")
	for _, f := range []struct{ node, machine, bits, outside string }{{"172.31.0.1", "172.31.0.2", "/24", "192.0.2.1"}, {"fd31::1", "fd31::2", "/64", "2001:db8::1"}} {
		l.ip(n.ns, "addr", "add", f.node+f.bits, "dev", "eth1", "nodad")
		l.ip(ns, "addr", "add", f.machine+f.bits, "dev", "eth0", "nodad")
		l.ip(ns, "route", "add", "default", "via", f.node)
		l.ip(l.world, "route", "add", f.machine, "via", f.outside)
		addrs = append(addrs, f.machine)
	}
	return addrs
}

func TestNodeDoesNotBecomeARouter(t *testing.T) {
	onEachDriver(t, func(t *testing.T, _ Driver, env ...string) {
		l := newLab(t, 1, env...)
		n := l.nodes[0]
		n.sysctl("net.ipv4.ip_forward=0") // a new namespace inherits it
		private := l.privateLink(n)
		a := n.container().join(meshNetwork(), "10.255.0.2", "fd00:255::2")
		forwardsForContainersOnly := func() {
			t.Helper()
			l.settle(a)
			for _, addr := range private {
				l.pings(a.ns, addr)
				l.pingsNot(l.world, addr)
			}
		}
		forwardsForContainersOnly()

		n.kill()
		l.nft(n, "flush ruleset")
		n.start()
		forwardsForContainersOnly()

		n.ask(request{Op: "set", State: State{}})
		if got := l.sh("ip", "netns", "exec", n.ns, "sysctl", "-n", "net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding"); strings.Trim(got, "0\n") != "" {
			t.Errorf("forwarding after the node has left: %q, want 0", got)
		}

		l.settle(a)
		n.sysctl("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
		for _, addr := range private {
			eventually.True(l.t, "the node routes to "+addr+", as its administrator wants", func() bool { return ping(l.world, addr, 8, absence) == nil })
		}
	})
}

func TestRouterStaysARouter(t *testing.T) {
	l := newLab(t, 1)
	n := l.nodes[0]
	n.sysctl("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
	private := l.privateLink(n)
	for _, s := range []State{l.stateOf(n, nil), {}} {
		n.ask(request{Op: "set", State: s})
		for _, addr := range private {
			l.pings(l.world, addr)
		}
	}
}
