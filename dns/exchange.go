package dns

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	mdns "github.com/miekg/dns"
)

// exchangeTimeout limits all attempts for one query together. Clients usually wait for 5 s and
// try twice.
const exchangeTimeout = 10 * time.Second

// exchange queries the upstreams in their order, as the C library does: the next one only if one
// fails or times out. So names that only the first server knows are found, and its NXDOMAIN is
// final. Unlike the C library, it queries servers that are down last, so that they cause no
// delay. It probes them once a second until they answer again.
func (f *forwarder) exchange(ctx context.Context, m *mdns.Msg, r request) (*mdns.Msg, error) {
	attemptsCtx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	failure := errNoAnswer
	upstreams := f.upstreamOrder(r)
	for range r.options.attempts() {
		for _, u := range f.health.downLast(upstreams) {
			if f.isSelf(u) {
				continue
			}
			answer, err := f.exchangeOne(attemptsCtx, m.Copy(), u, r)
			if err == nil {
				f.probeDown(ctx, m, r)
				return answer, nil
			}
			failure = fmt.Errorf("%w: %w", errNoAnswer, err)
		}
		if attemptsCtx.Err() != nil {
			break
		}
	}
	return nil, failure
}

// upstreamOrder returns the upstreams in the order for this query (option rotate of resolv.conf).
func (f *forwarder) upstreamOrder(r request) []netip.AddrPort {
	n := len(r.upstreams)
	if !r.options.Rotate || n < 2 {
		return r.upstreams
	}
	first := int(f.rotation.Add(1) % uint64(n))
	return slices.Concat(r.upstreams[first:], r.upstreams[:first])
}

// probeDown queries upstreams that are down, without waiting for them.
func (f *forwarder) probeDown(ctx context.Context, m *mdns.Msg, r request) {
	for _, u := range r.upstreams {
		if !f.isSelf(u) && f.health.shouldProbe(u, f.now()) {
			f.inFlight.Go(func() { _, _ = f.exchangeOne(ctx, m.Copy(), u, r) }) // updates f.health
		}
	}
}

// isSelf reports whether u is an address of this resolver. A resolv.conf that lists it must not
// cause a loop.
func (f *forwarder) isSelf(u netip.AddrPort) bool {
	return slices.Contains(f.self(), unmap(u))
}

// exchangeOne queries one upstream and records whether it answered. It uses TCP if the answer
// does not fit into UDP. An error code such as SERVFAIL concerns the name, not the health of the
// server.
func (f *forwarder) exchangeOne(ctx context.Context, m *mdns.Msg, upstream netip.AddrPort, r request) (*mdns.Msg, error) {
	timeout := f.timeout
	if r.options.Timeout > 0 {
		timeout = r.options.Timeout
	}
	m.Id = mdns.Id()
	sent := f.now()
	answer, err := f.exchangeOver(ctx, "udp", m, upstream, timeout, r.client)
	if err != nil {
		if errors.Is(err, errRejected) { // the server answered, so it is not down
			f.health.recordSuccess(upstream, f.now())
		} else if ctx.Err() == nil {
			f.health.recordFailure(upstream, sent, f.now())
		}
		return nil, err
	}
	f.health.recordSuccess(upstream, f.now())
	if answer.Truncated {
		if whole, err := f.exchangeOver(ctx, "tcp", m, upstream, timeout, r.client); err == nil {
			answer = whole
		}
	}
	switch answer.Rcode {
	case mdns.RcodeSuccess, mdns.RcodeNameError:
		return answer, nil
	}
	return nil, fmt.Errorf("%s answered %s", upstream, mdns.RcodeToString[answer.Rcode])
}

func (f *forwarder) exchangeOver(ctx context.Context, network string, m *mdns.Msg, upstream netip.AddrPort, timeout time.Duration, client netip.Addr) (*mdns.Msg, error) {
	answer, err := f.exchangeOn(ctx, m, timeout, client, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, upstream.String())
	})
	if err != nil {
		return nil, fmt.Errorf("query %s over %s: %w", upstream, network, err)
	}
	return answer, nil
}

// exchangeOn sends a client's query on a new connection and returns the answer.
func (f *forwarder) exchangeOn(ctx context.Context, m *mdns.Msg, timeout time.Duration, client netip.Addr, dial func(context.Context) (net.Conn, error)) (*mdns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	defer closeOnDone(ctx, conn)() // the library only observes deadlines
	packet, err := roundTrip(&mdns.Conn{Conn: conn, UDPSize: 4096}, m, time.Now().Add(timeout))
	if err != nil {
		return nil, err
	}
	answer, err := f.unpack(packet, client)
	if err != nil {
		return nil, err
	}
	if len(answer.Question) != 1 || answer.Question[0].Qtype != m.Question[0].Qtype || !sameName(answer, m) {
		return nil, errors.New("the answer is for another question")
	}
	return answer, nil
}

// unpack unpacks an answer for a client.
func (f *forwarder) unpack(packet []byte, client netip.Addr) (*mdns.Msg, error) {
	if len(packet) > ednsSize {
		defer f.clientLocks.take(client)()
	}
	return unpackAnswer(packet)
}

// roundTrip sends a query and returns the answer in wire form.
func roundTrip(conn *mdns.Conn, m *mdns.Msg, deadline time.Time) ([]byte, error) {
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	if err := conn.WriteMsg(m); err != nil {
		return nil, err
	}
	for {
		packet, err := conn.ReadMsgHeader(nil)
		if err != nil {
			return nil, err
		}
		if binary.BigEndian.Uint16(packet) == m.Id { // otherwise an answer to an earlier query, or a forged one
			return packet, nil
		}
	}
}

func sameName(a, b *mdns.Msg) bool {
	return lowerString(a.Question[0].Name) == lowerString(b.Question[0].Name)
}
