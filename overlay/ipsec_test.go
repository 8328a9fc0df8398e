package overlay

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// xfrm runs ip xfrm policy.
func (n *node) xfrm(args string) {
	n.lab.t.Helper()
	n.lab.ip(n.ns, strings.Fields("xfrm policy "+args)...)
}

// The host's IPsec policies apply to the tunnel's packets, but not to direct frames.
func TestIPsecDisablesDirectRouting(t *testing.T) {
	need.Kernel(t, need.IPsecPolicies)
	l := directLab(t, false)
	n := l.nodes[0]
	a := n.container().process().join(userNetwork(1), "10.0.1.2")
	b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3")
	n.xfrm("add src 192.0.2.1 dst 192.0.2.2 proto udp dport 4789 dir out mark 0xd0c4e3 tmpl proto esp mode transport") // of Docker Swarm
	n.xfrm("add dst " + worldAddr + " dir out action block")
	l.settle(a, b)
	l.becomesDirect(a.ns, "10.0.1.3")

	const policy = "dst 192.0.2.2 proto udp dir out"
	n.xfrm("add " + policy + " tmpl proto esp mode transport level use") // without keys, packets leave unencrypted
	eventually.True(l.t, "tunnel in both directions", func() bool {
		before, back := n.tunnelled(), l.nodes[1].tunnelled()
		l.pings(a.ns, "10.0.1.3")
		return n.tunnelled() > before && l.nodes[1].tunnelled() > back
	})
	n.xfrm("delete " + policy)
	l.becomesDirect(a.ns, "10.0.1.3")
}
