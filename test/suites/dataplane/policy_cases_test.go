package dataplane

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/meshd/meshd/overlay/policy"
)

// assign makes tasks 0 and 1 the service web, 2 and 3 app, and 4 and 5 other, which has no policy. An empty label leaves a side open.
func (l *policyLab) assign(webFrom, webTo, appFrom, appTo string) {
	side := func(parse func(string) ([]policy.Rule, error), label string) policy.Side {
		if label == "" {
			return policy.Side{}
		}
		rules, err := parse(label)
		l.check(err)
		return policy.Side{Closed: true, Rules: rules}
	}
	l.owners, l.restricted, l.names = nil, nil, nil
	for _, s := range [][3]string{{"web", webFrom, webTo}, {"app", appFrom, appTo}, {"other"}} {
		w := &policy.Workload{ID: s[0], Kind: policy.Service, Name: s[0], Policy: policy.Policy{From: side(policy.ParseFrom, s[1]), To: side(policy.ParseTo, s[2])}}
		l.owners = append(l.owners, w, w)
	}
}

// onlyAppToWeb closes all sides of both services, except for connections from app to web.
func (l *policyLab) onlyAppToWeb() {
	l.assign("app", "none", "none", "web")
	l.enforce(l.nodes...)
}

// eachPair calls f with each task of app and each address of a task of web.
func (l *policyLab) eachPair(f func(app, web *task, to netip.AddrPort)) {
	for _, app := range l.tasks[2:4] {
		for _, web := range l.tasks[:2] {
			for _, a := range web.onUser() {
				f(app, web, netip.AddrPortFrom(a, taskPort))
			}
		}
	}
}

func (l *policyLab) open(ns, network string, to netip.AddrPort) *session {
	l.t.Helper()
	s, err := dial(ns, network, "", to.String())
	l.check(err)
	l.t.Cleanup(func() { s.Close() })
	return s
}

// works sends a few bytes back and forth.
func (s *session) works() error {
	return errors.Join(s.SetDeadline(deadline()), s.mirrors(s.LocalAddr().Network(), []byte("still there")))
}

// Connections that are older than the first rule go on.
func (l *policyLab) testFirstRule() {
	var sessions []*session
	l.eachPair(func(app, web *task, to netip.AddrPort) {
		s := l.open(app.ns, "tcp", to)
		c := policy.Connection{VNI: userVNI, Protocol: policy.TCP, Source: s.seen, Destination: to}
		l.onFilter(app.node, filterCall{Track: []policy.Connection{c}})
		c.Inbound = true
		l.onFilter(web.node, filterCall{Track: []policy.Connection{c}})
		sessions = append(sessions, s)
	})
	l.onlyAppToWeb()
	for _, s := range sessions {
		l.check(s.works())
	}
}

// Closed sides pass responses, fragments, related errors and queries.
func (l *policyLab) testResponses() {
	l.onlyAppToWeb()
	l.eachPair(func(app, _ *task, to netip.AddrPort) {
		for network, size := range map[string]int{"tcp": 200_000, "udp": 5000} {
			l.check(l.open(app.ns, network, to).mirrors(network, make([]byte, size)))
			if _, err := call(app.ns, network, netip.AddrPortFrom(to.Addr(), 9).String(), 1); !errors.Is(err, syscall.ECONNREFUSED) {
				l.t.Fatalf("%s from %s to a port of %s without a server: %v, want: %v", network, app.ns, to.Addr(), err, syscall.ECONNREFUSED)
			}
		}
	})
	for _, c := range l.tasks[:2] {
		for v := range 2 {
			for _, p := range []policy.Protocol{policy.TCP, policy.UDP} {
				l.expect(true, c.ns, p, netip.AddrPortFrom(gateways[v], 53))
				l.expect(false, c.ns, p, netip.AddrPortFrom(outside[v], 53))
			}
		}
	}
}

// Packets that look like responses or errors do not enter a closed side, and neither do fragments and other protocols.
func (l *policyLab) testStrayPackets() {
	l.assign("app", "", "", "")
	l.enforce(l.nodes...)
	for _, other := range l.tasks[4:] {
		for i, web := range l.tasks[:2] {
			app := l.tasks[2+slices.Index(l.nodes, other.node)]
			for number, packets := range strayPackets(other.user, web.user, uint16(100+i)) {
				l.nothingArrives(other, app, web, number, packets...)
			}
			// Nor can the server go on with a connection that the other end must not open.
			l.nothingArrives(web, l.tasks[2+i], other, syscall.IPPROTO_TCP, rawSegment(web.user, other.user, 120, ack))
		}
	}
}

// The flags of TCP.
const fin, syn, rst, ack = 1, 2, 4, 16

// strayPackets returns the payloads of IPv4 packets, by protocol.
func strayPackets(from, to netip.Addr, port uint16) map[int][][]byte {
	segment := func(flags byte) []byte { return rawSegment(from, to, port, flags) }
	message := func(kind, code byte, body ...byte) []byte {
		b := append([]byte{kind, code, 0, 0, 0, 0, 0, 0}, body...)
		binary.BigEndian.PutUint16(b[2:], checksum(b))
		return b
	}
	datagram := func(size int) []byte {
		return append([]byte{0, byte(port), 0, 9, byte(size >> 8), byte(size)}, make([]byte, size-6)...)
	}
	quote := slices.Concat([]byte{0x45, 0, 0, 28, 0, 0, 0, 0, 64, syscall.IPPROTO_UDP, 0, 0}, to.AsSlice(), from.AsSlice(), datagram(8))
	const experimental = 253 // RFC 3692
	return map[int][][]byte{ // the first of each is a valid start of a connection
		syscall.IPPROTO_TCP:  {segment(syn), segment(ack), segment(syn | ack), segment(fin | ack), segment(rst), segment(0)},
		syscall.IPPROTO_UDP:  {datagram(8), datagram(4000)},
		syscall.IPPROTO_ICMP: {message(8, 0), message(0, 0), message(3, 3, quote...)},
		experimental:         {bytes.Repeat([]byte{1}, 20)},
	}
}

func rawSegment(from, to netip.Addr, port uint16, flags byte) []byte {
	b := []byte{0, byte(port), 0, 9, 12: 5 << 4, flags, 1, 19: 0}
	binary.BigEndian.PutUint16(b[16:], checksum(slices.Concat(from.AsSlice(), to.AsSlice(), []byte{0, syscall.IPPROTO_TCP, 0, 20}, b)))
	return b
}

// nothingArrives sends packets from a task, and then one from an allowed task on the same node. That one must arrive first.
func (l *policyLab) nothingArrives(from, allowed, to *task, number int, packets ...[]byte) {
	l.t.Helper()
	network := fmt.Sprint("ip4:", number)
	var tap net.PacketConn
	l.check(in(to.ns, func() (err error) { tap, err = net.ListenPacket(network, to.user.String()); return err }))
	defer tap.Close()
	send := func(c *task, packet []byte) {
		conn, err := dialRaw(c.ns, network, to.user)
		l.check(err)
		defer conn.Close()
		_, err = conn.Write(packet)
		l.check(err)
	}
	for _, p := range packets {
		send(from, p)
	}
	send(allowed, strayPackets(allowed.user, to.user, 99)[number][0])
	l.check(tap.SetDeadline(deadline()))
	for b := make([]byte, 100); ; {
		n, sender, err := tap.ReadFrom(b)
		l.check(err)
		switch sender.String() {
		case from.user.String():
			l.t.Fatalf("%s got a packet of protocol %d from %s: %x", to.user, number, sender, b[:n])
		case allowed.user.String():
			return
		}
	}
}

// A packet that takes the default route, as after a reboot, does not open the way for the next one.
func (l *policyLab) testMissingRoutes() {
	l.assign("app", "", "", "")
	l.enforce(l.nodes...)
	n, web, app, other := l.nodes[0], l.tasks[0], l.tasks[2], l.tasks[4]
	packet := strayPackets(other.user, web.user, 130)[syscall.IPPROTO_UDP][0]
	for _, verb := range []string{"add", "del"} {
		l.sh("ip", "-n", n.ns, "rule", verb, "priority", "1", "from", other.user.String(), "lookup", "main")
		l.nothingArrives(other, app, web, syscall.IPPROTO_UDP, packet)
	}
}

// One node with the current state is enough, whichever end it has. Unknown addresses have no rights.
func (l *policyLab) testStaleNode() {
	for i, current := range l.nodes {
		l.assign("any", "", "", "")
		l.enforce(l.nodes[1-i])
		l.assign("app", "", "", "web")
		l.enforce(current)
		for v := range 2 {
			for _, p := range []policy.Protocol{policy.TCP, policy.UDP, policy.ICMP} {
				for _, pair := range [][2]int{{4, 1}, {5, 0}, {2, 5}, {3, 4}} {
					l.expect(false, l.tasks[pair[0]].ns, p, netip.AddrPortFrom(l.tasks[pair[1]].onUser()[v], taskPort))
				}
			}
		}
		l.owners[4], l.owners[5] = nil, nil
		l.enforce(current)
		for j, unknown := range l.tasks[4:] {
			web := l.tasks[i]
			l.nothingArrives(unknown, l.tasks[2+j], web, syscall.IPPROTO_UDP, strayPackets(unknown.user, web.user, 110)[syscall.IPPROTO_UDP]...)
		}
	}
}

// Open connections outlast Set, and End ends them.
func (l *policyLab) testEnd() {
	l.assign("app, outside", "", "", "web, outside")
	l.enforce(l.nodes...)
	var sessions []*session
	for _, network := range []string{"tcp", "udp"} {
		l.eachPair(func(app, _ *task, to netip.AddrPort) { sessions = append(sessions, l.open(app.ns, network, to)) })
		for v := range 2 {
			for i, app := range l.tasks[2:4] {
				sessions = append(sessions,
					l.open(app.ns, network, netip.AddrPortFrom(vips[v], taskPort)), l.open(app.ns, network, netip.AddrPortFrom(outside[v], taskPort)),
					l.open(l.client, network, netip.AddrPortFrom(l.nodes[v].addrs()[v], published+uint16(i))))
			}
		}
	}
	spared := l.open(l.tasks[2].ns, "tcp", netip.AddrPortFrom(l.tasks[1].user, taskPort+1))
	l.assign("app:7001", "", "", "web:7001")
	l.enforce(l.nodes...)
	for _, s := range sessions {
		l.check(s.works())
	}
	for _, n := range l.nodes {
		index := policy.NewIndex(l.stateOf(n))
		l.onFilter(n, filterCall{End: slices.DeleteFunc(l.onFilter(n, filterCall{Connections: true}).Connections, func(c policy.Connection) bool {
			s, _ := l.judge(index, view{n, c})
			return !s.refused
		})})
	}
	for _, s := range sessions {
		if err := s.works(); !isRefusal(err) {
			l.t.Fatalf("%s from %s to %s after End: error %v, want a refusal", s.LocalAddr().Network(), s.LocalAddr(), s.RemoteAddr(), err)
		}
	}
	l.check(spared.works())
}

// meanwhile checks during f that app reaches web and that other does not.
func (l *policyLab) meanwhile(f func()) {
	stop, result := make(chan struct{}), make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			to := netip.AddrPortFrom(l.tasks[i%2].onUser()[i/2%2], taskPort)
			_, allowed := attempt(l.tasks[2+i/4%2].ns, policy.TCP, to)
			if _, forbidden := attempt(l.tasks[4+i/4%2].ns, policy.TCP, to); allowed != nil || !isRefusal(forbidden) {
				result <- fmt.Errorf("to %s: the allowed client has error %v, and the forbidden one %v", to, allowed, forbidden)
				return
			}
			select {
			case <-stop:
				result <- nil
				return
			default:
			}
		}
	}()
	defer func() {
		close(stop)
		l.check(<-result)
	}()
	f()
}

// A verdict on which the old and the new state agree holds during the change.
func (l *policyLab) testUpdates() {
	l.onlyAppToWeb()
	l.meanwhile(func() {
		for i := range min(2+*policySeeds, 1000) {
			l.assign(fmt.Sprintf("other:%d, app:%d-7000", i+1, 7000-i), "none", "none", []string{"web:7000", "any", ""}[i%3])
			l.enforce(l.nodes...)
		}
	})
}

// The rules hold without the daemon, and while the next one takes over. The zero state removes them.
func (l *policyLab) testRestart() {
	l.onlyAppToWeb()
	to := netip.AddrPortFrom(l.tasks[1].user, taskPort)
	open := l.open(l.tasks[2].ns, "tcp", to)
	l.meanwhile(func() {
		for _, n := range l.nodes {
			n.daemon.kill()
			l.start(n)
		}
		l.enforce(l.nodes...)
		l.settle()
	})
	l.check(open.works())
	for _, n := range l.nodes {
		l.onFilter(n, filterCall{Set: &policy.State{}})
	}
	l.check(open.works())
	l.expect(true, l.tasks[4].ns, policy.TCP, to)
}
