package ebpf

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/policy"
)

func TestPackets(t *testing.T) {
	r := newRig(t)
	for name, test := range map[string]func(*rig, family){
		"close": testClose, "reset": testReset, "without SYN": testWithoutSYN, "end": testEnd, "expiry": testExpiry, "echo": testEcho,
		"errors": testErrors, "fragments": testFragments, "options": testOptions, "resolver": testResolver, "unknown": testUnknown,
		"missed ACK": testMissedACK,
	} {
		for _, f := range []family{4, 6} {
			t.Run(fmt.Sprintf("%s/IPv%d", name, f), func(t *testing.T) {
				r.t = t
				r.allow("outside:80", "db:5432, db:53/udp, db:icmp, outside:443")
				flows, _ := r.kernel.flows.All()
				for k := range flows {
					r.must(r.kernel.flows.Delete(k))
				}
				test(r, f)
			})
		}
	}
}

func testClose(r *rig, f family) {
	p := f.out(network, policy.TCP, db, 5432)
	r.connect(p)
	r.want(passed, "both FINs", p.tcp(fin|ack, 1, 1), p.back().tcp(fin|ack, 100, 2))
	r.want(passed, "repair of a loss before the FIN", p.tcp(ack, 2, 1), p.back().tcp(ack, 1, 2))
	r.wantTracked(1)
	r.want(passed, "last ACK", p.tcp(ack, 2, 101))
	r.wantTracked(0)
}

func testReset(r *rig, f family) {
	p := f.in(ingress, policy.TCP, stranger, 80)
	r.connect(p)
	r.want(passed, "segments that the container ignores", p.tcp(syn, 777, 0), p.tcp(rst, 777, 0), p.back().tcp(ack, 1, 1))
	r.age(conntable.IdleTime + 1)
	r.wantTracked(1)
	r.want(passed, "reset by the container", p.back().tcp(rst, 1, 0))
	r.wantTracked(0)
}

// While one version replaces another, the client's last ACK may pass the former programs.
func testMissedACK(r *rig, f family) {
	live := f.in(ingress, policy.TCP, stranger, 80)
	forged := live.fromPort(1)
	for _, p := range []packet{live, forged} {
		r.want(passed, "handshake", p.tcp(syn, 0, 0), p.back().tcp(syn|ack, 0, 1))
	}
	r.want(passed, "acknowledgement of data", live.back().tcp(ack, 1, 100))
	r.want(passed, "wrong guess, and its rejection", forged.tcp(ack, 777, 777), forged.back().tcp(ack, 1, 1))
	r.age(conntable.IdleTime + 1)
	r.wantTracked(1)
	r.want(passed, "quiet connection", live.tcp(ack, 100, 1))
}

func testWithoutSYN(r *rig, f family) {
	p := f.out(network, policy.TCP, db, 5432)
	for _, flags := range []byte{0, ack, fin, syn | ack} {
		r.want(refused, "no connection", p.tcp(flags, 1, 1), p.back().tcp(flags, 1, 1))
	}
	r.want(dropped, "reset", p.back().tcp(rst, 1, 1))
	r.allow("db", "db")
	r.want(passed, "either end may have opened it", p.tcp(ack, 1, 1), p.back().tcp(ack, 1, 1))
	r.wantTracked(0)
}

func testEnd(r *rig, f family) {
	p, udp := f.out(network, policy.TCP, db, 5432), f.out(network, policy.UDP, db, 53)
	r.connect(p)
	r.want(passed, "datagram", udp)
	r.want(refused, "SYN of the server on the same ports", p.back())
	r.allow("none", "none")
	r.want(refused, "SYN on the same ports", p)
	r.want(passed, "tracked", p.tcp(ack, 1, 1), udp, udp.back())
	r.must(r.End([]policy.Connection{p.Connection, udp.Connection}))
	r.wantTracked(0)
	r.want(refused, "ended", p.tcp(ack, 1, 1), p.back().tcp(ack, 1, 1), udp, udp.back())
	r.want(passed, "reset by a destroyed socket", p.tcp(rst, 1, 1))
	r.allow("none", "db")
	r.connect(p)
}

func testExpiry(r *rig, f family) {
	p, udp := f.out(network, policy.TCP, db, 5432), f.out(network, policy.UDP, db, 53)
	r.connect(p)
	r.connect(p.fromPort(1))
	r.want(passed, "half-closed, unanswered and UDP", p.fromPort(1).tcp(fin|ack, 1, 1), p.fromPort(2), udp)
	for range 3 {
		r.age(conntable.IdleTime / 2)
		r.want(passed, "response", udp.back())
	}
	r.age(conntable.IdleTime + 1)
	r.want(refused, "late response", udp.back())
	r.wantTracked(2)
	r.age(100 * conntable.ForgottenTime)
	r.wantTracked(2)
	r.want(passed, "idle connections", p.back().tcp(ack, 1, 1), p.fromPort(1).back().tcp(ack, 1, 2))
	r.age(10)
	r.want(passed, "FIN for an end that has vanished", p.tcp(fin|ack, 1, 1))
	r.age(conntable.GivenUpTime + 1)
	r.wantTracked(1)
}

func testEcho(r *rig, f family) {
	p := f.out(network, policy.ICMP, db, 0).fromPort(0)
	r.want(dropped, "reply without a request", p.back())
	r.want(passed, "echo", p, p.back())
	r.want(refused, "request with the same key", f.in(network, policy.ICMP, db, 0).fromPort(0))
}

func testErrors(r *rig, f family) {
	router := f.addr(ingress, 99)
	out, in, udp := f.out(ingress, policy.TCP, stranger, 443), f.in(ingress, policy.TCP, stranger, 80), f.out(network, policy.UDP, db, 53)
	related := []packet{out.failure(router), in.failure(in.Destination.Addr()), udp.failure(udp.Destination.Addr())}
	r.want(dropped, "error without a connection", related...)
	r.want(passed, "connections", out, in, udp)
	r.want(passed, "related error", related...)
	r.want(dropped, "error from a third container", udp.failure(f.addr(network, cache)))
	related[1].Destination = netip.AddrPortFrom(router, 0)
	r.want(dropped, "error for a third address", related[1])
}

func testFragments(r *rig, f family) {
	for _, p := range []packet{f.out(network, policy.UDP, db, 53), f.out(network, policy.ICMP, db, 0)} {
		r.want(passed, "fragments", p.fragment(1, 0), p.fragment(1, 3), p.back().fragment(2, 0), p.back().fragment(2, 3))
		r.want(dropped, "no first fragment", p.back().fragment(3, 3))
	}
	p := f.out(network, policy.UDP, db, 54)
	r.want(refused, "first fragment", p.fragment(4, 0))
	r.want(dropped, "later fragment", p.fragment(4, 3))
	p = f.out(network, policy.UDP, db, 53).fragment(5, 0)
	p.padding = len(p.transport())
	r.want(dropped, "ports that are not part of the fragment", p)
}

func testOptions(r *rig, f family) {
	allowed, forbidden := f.out(network, policy.TCP, db, 5432), f.out(network, policy.TCP, db, 22)
	allowed.options = 2
	r.want(passed, "options", allowed)
	for forbidden.options = 1; forbidden.options < 8; forbidden.options++ {
		r.want(dropped, "options", forbidden)
	}
}

func testResolver(r *rig, f family) {
	udp, tcp := f.out(ingress, policy.UDP, gateway, 53), f.out(ingress, policy.TCP, gateway, 53)
	r.want(passed, "query", udp, udp.back(), udp.back().fragment(1, 0), udp.back().fragment(1, 3), udp.failure(udp.Destination.Addr()))
	r.connect(tcp)
	r.wantTracked(0)
	r.want(refused, "no query", tcp.back(), f.out(ingress, policy.UDP, gateway, 54), f.out(ingress, policy.UDP, stranger, 53))
	udp.device = 1
	r.want(refused, "visitor with the resolver's address", udp.back())
}

func testUnknown(r *rig, f family) {
	r.want(dropped, "unknown peer", f.in(network, policy.TCP, stranger, 80))
	r.must(r.Set(stateOf(policy.Policy{}, policy.Policy{}), nil))
	p := f.out(network, policy.TCP, db, 80)
	r.connect(p)
	r.wantTracked(0)
	for _, host := range []byte{stranger, cache} {
		p.Source = netip.AddrPortFrom(f.addr(network, host), 1)
		r.want(dropped, "container that the state does not have here", p, p.back())
	}
}
