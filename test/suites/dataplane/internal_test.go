package dataplane

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"
)

// Tasks whose networks are all internal answer clients of their published ports. They cannot connect to outside addresses or to published ports themselves.
func TestInternalNetworkWithPublishedPorts(t *testing.T) {
	t.Parallel()
	for name, env := range map[string][]string{
		"tcx, sockets":     {"DATAPLANE_TEST_MODE=socket"},
		"clsact, packets":  {"DATAPLANE_TEST_NOTCX=1", "DATAPLANE_TEST_MODE=packet"},
		"without programs": {"DATAPLANE_TEST_DRIVER=bridge"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, env...)
			l.dual, l.internal = true, true
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.settle()
			for _, ns := range []string{near.ns, far.ns, l.client} {
				l.serve(ns, taskPort)
			}
			l.clientIsAnswered()
			for _, c := range l.tasks {
				l.beginsNothing(c)
				if _, err := call(c.ns, "tcp4", net.JoinHostPort(near.user.String(), fmt.Sprint(taskPort)), 1000); err != nil {
					t.Errorf("on the internal network: %v", err)
				}
			}
			l.clientIsAnswered() // by both tasks, which the failed connections must not have ejected
			l.blame()
		})
	}
}

// clientIsAnswered calls the published port of each node until every task has answered.
func (l *lab) clientIsAnswered() {
	l.t.Helper()
	for _, n := range l.nodes {
		for _, network := range []string{"tcp4", "udp4", "tcp6", "udp6"} {
			addr, want := n.addr, netip.MustParseAddr(clientAddr)
			if network[3] == '6' {
				addr, want = n.six, netip.MustParseAddr(clientSix)
			}
			to := netip.AddrPortFrom(addr, published).String()
			answered := map[string]bool{}
			l.await(fmt.Sprintf("%s at %s reaches every task", network, to), func() bool {
				s, err := call(l.client, network, to, 2000)
				if err != nil {
					l.t.Logf("%s at %s: %v", network, to, err)
					return false
				}
				if s.seen.Addr() != want {
					l.t.Errorf("%s at %s: the task sees %v, want the client's %v", network, to, s.seen, want)
				}
				answered[s.server] = true
				return len(answered) == len(l.tasks)
			})
		}
	}
}

// beginsNothing checks that a task cannot connect to the client or to published ports of the nodes.
func (l *lab) beginsNothing(c *task) {
	l.t.Helper()
	for _, to := range []netip.AddrPort{
		netip.AddrPortFrom(netip.MustParseAddr(clientAddr), taskPort), netip.AddrPortFrom(netip.MustParseAddr(clientSix), taskPort),
		netip.AddrPortFrom(l.nodes[0].addr, published), netip.AddrPortFrom(l.nodes[1].addr, published), netip.AddrPortFrom(l.nodes[0].six, published),
	} {
		if _, err := call(c.ns, "tcp", to.String(), 1); !errors.Is(err, syscall.ENETUNREACH) {
			l.t.Errorf("TCP from %s to %s: %v, want: %v", c.ns, to, err, syscall.ENETUNREACH)
		}
		if l.answered(c.ns, to) {
			l.t.Errorf("UDP from %s to %s is answered", c.ns, to)
		}
	}
}

// answered reports whether a datagram is answered within a short time.
func (l *lab) answered(ns string, to netip.AddrPort) bool {
	l.t.Helper()
	var c net.Conn
	l.check(in(ns, func() (err error) { c, err = net.Dial("udp", to.String()); return err }))
	defer c.Close()
	l.check(c.SetDeadline(time.Now().Add(300 * time.Millisecond)))
	_, _ = c.Write([]byte("x")) // may return the error of an earlier packet
	_, err := c.Read(make([]byte, 100))
	return err == nil
}
