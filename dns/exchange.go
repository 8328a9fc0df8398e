package dns

import (
	"cmp"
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

// attempt is the result of one query to one upstream.
type attempt struct {
	number int
	answer *mdns.Msg
	err    error
}

// race has the attempts for one query. An attempt that takes long stays open while the next one runs, since an upstream may be slow for
// some names only.
type race struct {
	results       chan attempt
	started, open int
	// best is the answer so far. One with NXDOMAIN is not final while earlier upstreams may still know the name.
	best    *mdns.Msg
	failure error
}

// exchange queries the upstreams in their order, as the C library does: the next one only if one
// fails or times out. So names that only the first server knows are found, and its NXDOMAIN is
// final. Unlike the C library, it queries servers that are down last, so that they cause no
// delay. It probes them once a second until they answer again.
func (f *forwarder) exchange(ctx context.Context, m *mdns.Msg, r request) (*mdns.Msg, error) {
	attemptsCtx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	upstreams, timeout := slices.DeleteFunc(slices.Clone(f.upstreamOrder(r)), f.isSelf), f.timeoutOf(r)
	patience := time.Now().Add(time.Duration(r.options.attempts()) * timeout)
	all := race{results: make(chan attempt, r.options.attempts()*len(upstreams)), failure: errNoAnswer}
	for range r.options.attempts() {
		for _, u := range r.health.downLast(upstreams) {
			if all.best != nil || attemptsCtx.Err() != nil || hasVerbatim(all.failure) {
				break
			}
			all.started++
			all.open++
			number, sent, tcp := all.started, f.now(), r.tcp && all.started <= len(upstreams)
			f.inFlight.Go(func() {
				answer, err := f.exchangeOne(attemptsCtx, m.Copy(), u, r, tcp)
				all.results <- attempt{number, answer, err}
			})
			if !all.await(number, timeout) && !tcp {
				r.health.recordFailure(u, sent, f.now())
			}
		}
	}
	all.await(0, time.Until(patience))
	if all.best == nil {
		return nil, all.failure
	}
	f.probeDown(ctx, m, r)
	return all.best, nil
}

// await collects results until the attempt with a number has ended, none is open, or the answer is final. It returns false if limit
// passes first.
func (all *race) await(number int, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for all.open > 0 {
		select {
		case <-timer.C:
			return false
		case a := <-all.results:
			all.note(a)
			if a.number == number {
				return true
			}
		}
	}
	return true
}

func (all *race) note(a attempt) {
	all.open--
	if a.err != nil {
		all.failure = fmt.Errorf("%w: %w", errNoAnswer, a.err)
	} else {
		all.best = a.answer
	}
	if hasVerbatim(a.err) || a.err == nil && (a.number == 1 || a.answer.Rcode != mdns.RcodeNameError) {
		all.open = 0
	}
}

// timeoutOf returns how long an attempt may take before the next one begins.
func (f *forwarder) timeoutOf(r request) time.Duration {
	return cmp.Or(max(r.options.Timeout, 0), f.timeout)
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
		if !f.isSelf(u) && r.health.shouldProbe(u, f.now()) {
			f.inFlight.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, defaultAttempts*f.timeoutOf(r))
				defer cancel()
				_, _ = f.exchangeOne(ctx, m.Copy(), u, r, false) // updates r.health
			})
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
func (f *forwarder) exchangeOne(ctx context.Context, m *mdns.Msg, upstream netip.AddrPort, r request, tcp bool) (*mdns.Msg, error) {
	m.Id = mdns.Id()
	sent := f.now()
	answer, err := f.exchangeOver(ctx, tcp, m, upstream, r)
	if err != nil {
		if errors.Is(err, errRejected) { // the server answered, so it is not down
			r.health.recordSuccess(upstream, f.now())
		} else if ctx.Err() == nil && !tcp {
			r.health.recordFailure(upstream, sent, f.now())
		}
		return nil, err
	}
	r.health.recordSuccess(upstream, f.now())
	if answer.Truncated && !tcp {
		if whole, err := f.exchangeLarge(ctx, m, upstream, r); err == nil || hasVerbatim(err) {
			return whole, err
		}
	}
	if answer.Rcode == mdns.RcodeServerFailure || answer.Rcode == mdns.RcodeRefused {
		return nil, fmt.Errorf("%s answered %s", upstream, mdns.RcodeToString[answer.Rcode])
	}
	return answer, nil
}

// exchangeLarge repeats a query whose answer was truncated. It prefers TCP, since fragments can be lost or forged on the way from an
// upstream. If TCP fails, it offers the client's size over UDP.
func (f *forwarder) exchangeLarge(ctx context.Context, m *mdns.Msg, upstream netip.AddrPort, r request) (*mdns.Msg, error) {
	try := func(tcp bool) (*mdns.Msg, error) {
		ctx, cancel := context.WithTimeout(ctx, f.timeoutOf(r))
		defer cancel()
		return f.exchangeOver(ctx, tcp, m, upstream, r)
	}
	answer, err := try(true)
	if err == nil || hasVerbatim(err) || offeredSize(r.msg) <= ednsSize {
		return answer, err
	}
	m.IsEdns0().SetUDPSize(offeredSize(r.msg))
	return try(false)
}

func (f *forwarder) exchangeOver(ctx context.Context, tcp bool, m *mdns.Msg, upstream netip.AddrPort, r request) (*mdns.Msg, error) {
	network := "udp"
	if tcp {
		network = "tcp"
	}
	answer, err := f.exchangeOn(ctx, m, exchangeTimeout, r.client, func(ctx context.Context) (net.Conn, error) {
		if dial := f.inside.Load(); dial != nil && slices.Contains(r.inside, upstream) {
			return (*dial)(ctx, r.client, network, upstream)
		}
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
	packet, err := roundTrip(&mdns.Conn{Conn: conn, UDPSize: max(4096, offeredSize(m))}, m, time.Now().Add(timeout))
	if err != nil {
		return nil, err
	}
	answer, err := f.unpack(packet, client)
	if errors.Is(err, errComplex) {
		answer, err = unpackHeader(packet)
		err = cmp.Or[error](err, &verbatim{packet})
	}
	if answer != nil && (len(answer.Question) != 1 || answer.Question[0].Qtype != m.Question[0].Qtype || !sameName(answer, m)) {
		return nil, errors.New("the answer is for another question")
	}
	return answer, err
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
