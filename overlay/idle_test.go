package overlay

import (
	"bytes"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
)

// A redundant change would wake the watcher, which would repeat the change.
func TestIdleNodeChangesNothing(t *testing.T) {
	onEachDriver(t, testIdleNodeChangesNothing)
}

func testIdleNodeChangesNothing(t *testing.T, _ Driver, env ...string) {
	l := encryptedLab(t, false, 2, env...)
	n := l.nodes[0]
	a := n.container().process().join(meshNetwork(), "10.255.0.2").join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2")
	b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3", "fd00:0:0:1::3")
	l.settle(a, b)
	l.pings(a.ns, "10.0.1.3")

	s := l.stateOf(n, []*container{a, b})
	for i := range s.Networks { // the mesh network, too: then the node has an address inside
		s.Networks[i].Transport = TransportWireGuard
	}
	var events *nl.NetlinkSocket
	l.within(n.ns, func() (err error) {
		events, err = nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK,
			unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE)
		return err
	})
	defer events.Close()
	const mark = "the test's mark"
	eventually.True(l.t, "nothing changes", func() bool {
		n.ask(request{Op: "set", State: s})
		l.ip(n.ns, "link", "set", "lo", "alias", mark)
		changes := 0
		for {
			messages, _, err := events.Receive()
			l.check(err)
			for _, m := range messages {
				if bytes.Contains(m.Data, []byte(mark)) {
					return changes == 0
				}
				changes++
			}
		}
	})
}
