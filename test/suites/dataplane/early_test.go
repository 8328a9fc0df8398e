package dataplane

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
)

// A connected UDP socket reaches the current task of a published port, whatever happened to the port since the socket connected. Log drivers keep such a socket as long as
// their container runs.
func TestConnectedUDPSocketFollowsThePort(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, l *lab) {
		l.dual = true
		n := l.nodes[0]
		near, far := l.task(n), l.task(l.nodes[1])
		l.serve(near.ns, taskPort)
		l.serve(far.ns, taskPort)
		port := uint16(published + 1) // its tasks stay backends when the port changes
		l.change = func(_ *node, s *ipvs.State) {
			for _, svc := range slices.Clone(s.Services) {
				if svc.Published() {
					svc.Port = port
					s.Services = append(s.Services, svc)
				}
			}
		}
		l.only(near)

		const early = published + 2
		var sockets []*session
		connect := func(ns string, to netip.Addr) {
			s := &session{}
			l.check(in(ns, func() (err error) {
				s.Conn, err = net.Dial("udp", netip.AddrPortFrom(to, early).String())
				return err
			}))
			t.Cleanup(func() { s.Close() })
			sockets = append(sockets, s)
		}
		connectAll := func() {
			for _, to := range []netip.Addr{n.addr, n.six} {
				connect(n.ns, to)
				connect(l.client, to)
			}
			if !l.bridge() {
				connect(n.ns, netip.MustParseAddr("127.0.0.1"))
				connect(n.ns, netip.IPv6Loopback())
			}
		}
		// reach checks that all sockets reach a task, or are refused if it is nil.
		reach := func(when string, c *task) {
			t.Helper()
			for _, s := range sockets {
				l.check(s.SetDeadline(time.Now().Add(patience)))
				err := s.mirrors("udp", []byte("x"))
				if c == nil && !errors.Is(err, syscall.ECONNREFUSED) || c != nil && (err != nil || s.server != c.ns) {
					t.Errorf("%s, from %s to %s: server %q, error %v; want the task %v", when, s.LocalAddr(), s.RemoteAddr(), s.server, err, c)
				}
			}
		}
		// The node refuses every datagram, without a rate limit.
		l.sh("ip", "netns", "exec", n.ns, "sh", "-c", "echo 0 >/proc/sys/net/ipv4/icmp_ratelimit; echo 0 >/proc/sys/net/ipv6/icmp/ratelimit")
		connectAll()
		reach("before the port is published", nil)
		port = early
		l.settle()
		connectAll()
		reach("when it is published", near)
		l.only(nil)
		reach("without a task", nil)
		l.only(far)
		reach("with a new task", far)
		port = published + 1
		l.settle()
		reach("when it is no longer published", nil)
		port = early
		l.settle()
		reach("when it is published again", far)
	})
}
