package overlay

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// reach runs in the daemon.
func reach(o *Overlay, op string) (map[netip.Addr]Arrival, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	if op == "reach" {
		return o.Reach(ctx)
	}
	return o.ReachEncrypted(ctx)
}

// arrives waits until the second node reports want about the first one, and the first one receives all packets of the second.
func (l *lab) arrives(op string, want Arrival) {
	l.t.Helper()
	from, to := l.nodes[0], l.nodes[1]
	eventually.True(l.t, fmt.Sprintf("%s returns %#v", op, want), func() bool {
		for _, n := range l.nodes {
			l.check(n.in.Encode(request{Op: op}))
		}
		back, there := from.answer(), to.answer()
		got, tested := there.Arrived[from.addr]
		if tested && got == want && back.Arrived[to.addr].Full {
			return true
		}
		l.t.Logf("got %#v %s; in the other direction %v %s", got, there.Err, back.Arrived, back.Err)
		return false
	})
}

// rule replaces the test's own firewall of a node by one rule in a chain.
func (n *node) rule(chain, rule string) {
	n.lab.t.Helper()
	n.lab.sh("ip", "netns", "exec", n.ns, "nft", fmt.Sprintf("add table inet test; delete table inet test; add table inet test; add chain inet test c { type %s priority 0; }; add rule inet test c %s", chain, rule))
}

func onEachUnderlay(t *testing.T, test func(t *testing.T, six bool, env ...string)) {
	parallel(t)
	for name, six := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			onEachDriver(t, func(t *testing.T, _ Driver, env ...string) { test(t, six, env...) })
		})
	}
}

func TestReach(t *testing.T) {
	onEachUnderlay(t, func(t *testing.T, six bool, env ...string) {
		l := newLabOn(t, six, 2, env...)
		from, to := l.nodes[0], l.nodes[1]
		l.settle()
		l.arrives("reach", Arrival{Small: true, Full: true, Size: 1500, Source: from.addr})

		to.rule("filter hook input", "udp dport 4789 meta length > 1400 drop")
		l.arrives("reach", Arrival{Small: true, Size: 1500, Source: from.addr})
		to.rule("filter hook input", "udp dport 4789 drop")
		l.arrives("reach", Arrival{Source: from.addr})
		to.rule("filter hook input", "accept")

		from.rule("filter hook output", "udp dport 4789 drop")
		l.arrives("reach", Arrival{})
		other, family := netip.MustParseAddr("192.0.2.99"), "ip"
		if six {
			other, family = netip.MustParseAddr("2001:db8::99"), "ip6"
		}
		from.rule("filter hook postrouting", fmt.Sprintf("udp dport 4789 %s saddr set %s", family, other))
		l.arrives("reach", Arrival{Source: other})
	})
}

func TestReachEncrypted(t *testing.T) {
	onEachUnderlay(t, func(t *testing.T, six bool, env ...string) {
		l := encryptedLab(t, six, 2, env...)
		addrs, mtu := []string{"10.0.1.2", "10.0.1.3"}, 1440
		if six {
			addrs, mtu = []string{"fd00:0:0:1::2", "fd00:0:0:1::3"}, 1420
		}
		l.encryptedMesh = six && len(env) == 0
		l.settle(l.nodes[0].container().join(userNetwork(1), addrs[0]), l.nodes[1].container().join(userNetwork(1), addrs[1]))
		l.arrives("reach encrypted", Arrival{Small: true, Full: true, Size: mtu})
		l.nodes[1].rule("filter hook input", "udp dport 51820-51821 meta length > 1400 drop")
		l.arrives("reach encrypted", Arrival{Small: true, Size: mtu})
		// The session is still valid for minutes.
		l.nodes[1].rule("filter hook input", "udp dport 51820-51821 drop")
		l.arrives("reach encrypted", Arrival{})
	})
}
