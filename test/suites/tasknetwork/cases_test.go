package tasknetwork

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"syscall"
	"time"

	"github.com/miekg/dns"
)

// testCase is something to do with each subject.
type testCase struct {
	// kind groups similar cases in the report.
	kind, details string
	run           func(c subject, patience time.Duration) outcome
	// limit is the row of the manual's table that the case falls under, if any.
	limit limit
	// learnsMTU is set if a server outside sends a datagram that may exceed the task's MTU. The first one then gets an ICMP error.
	learnsMTU bool
	// ahead says why a task may respond differently.
	ahead string
	// denied is set if a rule of the scene may be the reason why it fails with the plain container.
	denied bool
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func rarely[T any](r *rand.Rand, usual T, others ...T) T {
	if r.IntN(6) > 0 {
		return usual
	}
	return oneOf(r, others...)
}

// maxDatagram is the longest payload of UDP over IPv4, and maxTunnelled that which fits into the tunnel in one piece.
const maxDatagram, maxTunnelled = 65507, 65437

// someSize prefers the sizes around the MTUs of containers and links.
func someSize(r *rand.Rand) int {
	return oneOf(r, r.IntN(8), r.IntN(1200), r.IntN(1200), 1370+r.IntN(120), r.IntN(9000), rarely(r, r.IntN(maxDatagram), maxDatagram))
}

func newCall(r *rand.Rand) call {
	c := call{udp: r.IntN(3) > 0, size: someSize(r), response: someSize(r)}
	if !c.udp {
		c.size, c.response = c.size*oneOf(r, 1, 4), c.response*oneOf(r, 1, 4)
		return c
	}
	c.discovery, c.unconnected = rarely(r, syscall.IP_PMTUDISC_WANT, syscall.IP_PMTUDISC_DONT, syscall.IP_PMTUDISC_DO), r.IntN(3) == 0
	return c
}

func protocolOf(c call, v6 int) string {
	return map[bool]string{false: "TCP", true: "UDP"}[c.udp] + []string{" over IPv4", " over IPv6"}[v6]
}

// smallestMTU is that of IPv6.
const smallestMTU = 1280

func (w *world) newCase(r *rand.Rand) testCase {
	kinds := []func(*rand.Rand, int) testCase{
		w.inbound, w.inbound, w.inbound, w.inbound, w.craftedInbound, w.outbound, w.ownSocket, w.ping, w.lookup, w.lookup, w.lookup,
	}
	return oneOf(r, kinds...)(r, r.IntN(2))
}

// inbound calls a published port of the first node.
func (w *world) inbound(r *rand.Rand, v6 int) testCase {
	c, port := newCall(r), oneOf[uint16](r, onAll, onAll, onAll, onAll, onIPv4, onEth0, onLoopback, onNothing, renumbered)
	from := oneOf(r, "the client", "the client", "the client", "the node", "a container", "itself")
	to, way := w.nodes[0].addrs[v6], "its address"
	switch {
	case w.scene.further && from != "itself" && r.IntN(2) == 0:
		to, way = w.labAddr(v6, furtherAddr), "a further address"
	case from == "the node" && r.IntN(3) > 0:
		to = oneOf(r, loopback[v6], []netip.Addr{netip.MustParseAddr("127.0.1.1"), loopback[1]}[v6])
		way = to.String()
	}
	offset := port
	if w.scene.redirects && r.IntN(2) == 0 {
		offset, way = port+redirected, way+", redirected"
	}
	tc := testCase{
		kind: fmt.Sprintf("%s from %s to %s", protocolOf(c, v6), from, way), details: fmt.Sprintf("port +%d, %v", port, c),
		denied: w.scene.denies && from == "the client",
	}
	switch {
	case port == onIPv4 && v6 == 1, port == onEth0 && from == "itself":
		tc.limit = listener
	case (from == "itself" || from == "a container") && offset != port:
		tc.limit = redirect
	case port == renumbered && w.scene.namesPorts:
		tc.limit = dockerUser
	case (from == "itself" || to.IsLoopback()) && c.discovery == syscall.IP_PMTUDISC_DO && c.size > smallestMTU,
		from != "the client" && from != "itself" && c.udp && c.size > maxTunnelled:
		tc.limit = mtu
	}
	tc.run = func(s subject, patience time.Duration) outcome {
		if from == "itself" {
			return c.run(s.host, 0, netip.AddrPortFrom(s.node.addrs[v6], s.base+offset), patience)
		}
		h := map[string]host{"the client": w.client, "the node": w.nodes[0], "a container": w.neighbour}[from]
		if s.name == w.subjects[0].name && from == "the client" && w.scene.knowsClient {
			// After a REDIRECT, Docker's proxy would hide the client from the container's rules.
			return c.run(h, newClientPort(), netip.AddrPortFrom(to, s.base+port), patience)
		}
		return c.run(h, newClientPort(), netip.AddrPortFrom(to, s.base+offset), patience)
	}
	return tc
}

func (w *world) craftedInbound(r *rand.Rand, v6 int) testCase {
	c := crafted{size: r.IntN(5000), piece: 8 * (7 + r.IntN(168)), headers: rarely(r, 0, 1, 2, 3, 5), noChecksum: rarely(r, false, true)}
	kind := "fragments in order"
	if r.IntN(2) == 0 {
		c.order, kind = 1+r.Uint64N(999), "fragments in any order"
	}
	tc := testCase{kind: protocolOf(call{udp: true}, v6) + ", " + kind, details: c.String(), denied: w.scene.denies}
	if v6 == 1 && c.headers > 3 {
		tc.limit = oddPackets
	}
	tc.run = func(s subject, patience time.Duration) outcome {
		return c.run(w.client, netip.AddrPortFrom(w.nodes[0].addrs[v6], s.base+onAll), patience)
	}
	return tc
}

// outbound calls a server outside, from any port or from a published one.
func (w *world) outbound(r *rand.Rand, v6 int) testCase {
	c, port, own := newCall(r), rarely[uint16](r, echoPort, echoPort+1), uint16(relayPorts+r.IntN(len(w.relays)))
	toNode, relays := r.IntN(4) == 0, c.udp && r.IntN(2) == 0
	tc := testCase{kind: fmt.Sprintf("%s from the container, to its node %t, from a published port %t", protocolOf(c, v6), toNode, relays)}
	tc.details, tc.learnsMTU = fmt.Sprintf("port %d, %v", port, c), c.udp && c.response > smallestMTU
	if c.discovery == syscall.IP_PMTUDISC_DO && c.size > smallestMTU {
		tc.limit = mtu
	}
	tc.run = func(s subject, patience time.Duration) outcome {
		to, from := w.client.addrs[v6], uint16(0)
		if toNode {
			to = s.node.addrs[v6]
		}
		if relays {
			from = s.base + own
			turn := &w.relays[own-relayPorts] // a second case would get another port, to which other rules apply
			turn.Lock()
			defer turn.Unlock()
		}
		return c.run(s.host, from, netip.AddrPortFrom(to, port), patience)
	}
	return tc
}

// ownSocket is a call of the node itself, for which the kernel has chosen a port in a published range.
func (w *world) ownSocket(r *rand.Rand, v6 int) testCase {
	c := call{udp: true, size: someSize(r), response: someSize(r), discovery: syscall.IP_PMTUDISC_WANT, unconnected: r.IntN(2) == 0}
	to, own := oneOf(r, w.client.addrs[v6], loopback[v6], w.nodes[0].addrs[v6]), uint16(lastPort-r.IntN(32))
	return testCase{
		kind:    fmt.Sprintf("%s from a published port of the node, to the client %t", protocolOf(c, v6), to == w.client.addrs[v6]),
		details: fmt.Sprint(to, ", ", c),
		run: func(s subject, patience time.Duration) outcome {
			return c.run(w.nodes[0], s.base+own, netip.AddrPortFrom(to, echoPort), patience)
		},
	}
}

func (w *world) ping(r *rand.Rand, v6 int) testCase {
	size, to := someSize(r), oneOf(r, w.client, w.nodes[0]).addrs[v6]
	return testCase{
		kind: fmt.Sprint("ping from the container to ", to), details: fmt.Sprint(size, " bytes"), learnsMTU: size > smallestMTU,
		run: func(s subject, patience time.Duration) outcome { return ping(s.host, to, size, patience) },
	}
}

func (w *world) lookup(r *rand.Rand, _ int) testCase {
	l := newLookup(r)
	tc := testCase{kind: "lookup " + l.own, details: fmt.Sprintf("%+v", l), denied: w.scene.deniesNames && l.own == ""}
	switch {
	case l.own != "" && l.qtype == dns.TypeANY:
		tc.ahead = "it has a record for ANY (RFC 8482)"
	case l.own == "own." && l.qtype != dns.TypeA && l.qtype != dns.TypeAAAA, l.own != "" && l.qtype == dns.TypeSRV:
		tc.ahead = "it keeps the names of services inside"
	}
	tc.run = func(s subject, patience time.Duration) outcome { return l.run(w.upstream, s.host, patience) }
	return tc
}

func (w *world) burst(r *rand.Rand) testCase {
	tcp, n := r.IntN(3) == 0, 300+r.IntN(300)
	if tcp {
		n /= 4
	}
	return testCase{
		kind: fmt.Sprint("many lookups at once, over TCP ", tcp), details: fmt.Sprint(n),
		run: func(s subject, patience time.Duration) outcome {
			return burst(w.upstream, s.host, n, tcp, max(patience, 4*time.Second))
		},
	}
}
