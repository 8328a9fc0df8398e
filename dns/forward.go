package dns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

// manyRecords is the number of records from which an answer takes notable time to encode.
const manyRecords = 64

// tcpSize is the maximum size of a forwarded answer over TCP. It is larger than any over UDP.
const tcpSize = mdns.MaxMsgSize - 1

// errNoAnswer means that all upstreams failed, now or a moment ago.
var errNoAnswer = errors.New("no upstream responded")

// forwarder answers queries from upstreams and caches the answers.
type forwarder struct {
	log     *slog.Logger
	timeout time.Duration // of one attempt, unless the request sets another
	now     func() time.Time
	// self returns the addresses of this resolver.
	self func() []netip.AddrPort

	gate    Gate
	gateLog rate.Sometimes
	onLimit func(name string, value int, client netip.Addr) // see Config.OnLimit

	inside atomic.Pointer[DialInsideFunc]
	next   atomic.Pointer[DialFunc]
	// atNext has a key for each query that waits for a next resolver.
	atNext sync.Map

	forwarded, failed atomic.Int64 // see Server.Forwarded
	// rotation counts the queries with the option rotate.
	rotation    atomic.Uint64
	cache       *cache
	health      *upstreamHealth
	flight      singleflight.Group
	clientLocks clientLocks
	inFlight    *sync.WaitGroup // counts queries that continue after the client got a stale answer
}

// request is a query for upstreams.
type request struct {
	msg       *mdns.Msg
	client    netip.Addr
	upstreams []netip.AddrPort
	options   UpstreamOptions
	// inside lists the upstreams to ask from the client's network namespace.
	inside []netip.AddrPort
	health *upstreamHealth
	// tcp says that the client has used TCP, perhaps because UDP does not reach the upstreams.
	tcp bool
}

// forward answers a packet from upstreams and returns the answer in wire form, of at most size
// bytes. size is tcpSize for a client that uses TCP. It returns nil if the packet is invalid,
// or if the server is stopping. The client then repeats its query, which a successor may answer.
func (f *forwarder) forward(ctx context.Context, packet []byte, clientIP netip.Addr, c *client, size int) []byte {
	asked, err := unpackQuery(packet)
	if err != nil {
		return nil
	}
	r := request{msg: asked, client: clientIP, upstreams: c.upstreams, options: c.options, inside: c.inside, tcp: size == tcpSize}
	r.health = cmp.Or(c.health, f.health)
	answer, stale, err := f.askThroughGate(ctx, r, c)
	if v, ok := errors.AsType[*verbatim](err); ok {
		return v.replyTo(packet, size)
	}
	if errors.Is(err, context.Canceled) {
		return nil
	}
	if err != nil {
		f.log.Debug("cannot resolve", "name", asked.Question[0].Name, "error", err)
		answer = ownReply(asked, mdns.RcodeServerFailure)
	}
	if len(answer.Answer)+len(answer.Ns)+len(answer.Extra) > manyRecords {
		defer f.clientLocks.take(clientIP)()
	}
	matchQuery(answer, asked)
	options := endToEnd(answer.IsEdns0())
	if stale {
		options = append(options, &mdns.EDNS0_EDE{InfoCode: mdns.ExtendedErrorCodeStaleAnswer}) // RFC 8914
	}
	answer.Extra = withoutOPT(answer.Extra)
	if opt := asked.IsEdns0(); opt != nil {
		answer.SetEdns0(ednsSize, opt.Do()).IsEdns0().Option = options
	}
	answer.Truncate(size)
	answer.Compress = true // also if it fits without, since it may then need no fragments
	data, err := answer.Pack()
	if err != nil {
		f.log.Debug("cannot encode an upstream answer", "name", asked.Question[0].Name, "error", err)
		answer = new(mdns.Msg).SetRcode(asked, mdns.RcodeServerFailure)
		data, _ = answer.Pack()
	}
	return data
}

// ownReply returns an answer without records.
func ownReply(asked *mdns.Msg, rcode int) *mdns.Msg {
	m := new(mdns.Msg).SetRcode(asked, rcode)
	m.RecursionAvailable = true
	return m
}

// ask returns the answer of a client's next resolver, or of its upstreams.
func (f *forwarder) ask(ctx context.Context, r request, c *client, toNext bool) (_ *mdns.Msg, stale bool, _ error) {
	switch {
	case toNext:
		answer, err := f.askNext(ctx, r.msg, r.client)
		return answer, false, err
	case c.isolated:
		return nil, false, errIsolated
	}
	answer, stale, err := f.resolve(ctx, r)
	if len(c.upstreams) > 0 {
		if f.forwarded.Add(1); err != nil && !hasVerbatim(err) {
			f.failed.Add(1)
		}
	}
	return answer, stale, err
}

// endToEnd returns the EDNS options that do not belong to one connection, such as the client's subnet. opt may be nil.
func endToEnd(opt *mdns.OPT) []mdns.EDNS0 {
	if opt == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(opt.Option), func(o mdns.EDNS0) bool {
		return o.Option() == mdns.EDNS0COOKIE || o.Option() == mdns.EDNS0TCPKEEPALIVE || o.Option() == mdns.EDNS0PADDING
	})
}

func withoutOPT(in []mdns.RR) []mdns.RR {
	var out []mdns.RR
	for _, rr := range in {
		if rr.Header().Rrtype != mdns.TypeOPT {
			out = append(out, rr)
		}
	}
	return out
}

// resolve returns an answer from the cache or from upstreams. If these fail, or take longer than
// one attempt, it returns an expired answer if there is one (RFC 8767). The query then continues
// in the background.
func (f *forwarder) resolve(ctx context.Context, r request) (_ *mdns.Msg, stale bool, _ error) {
	k := keyOf(r)
	old, state := f.cache.get(k, f.now())
	switch state {
	case fresh:
		return old, false, nil
	case staleNoRetry:
		return old, true, nil
	case recentFailure:
		return nil, false, errNoAnswer
	case cacheMiss:
		m, err := f.fetch(ctx, k, r)
		return m, false, err
	case expired:
	}
	done := make(chan *mdns.Msg, 1)
	f.inFlight.Go(func() {
		m, err := f.fetch(ctx, k, r)
		if err != nil {
			m = nil
		}
		done <- m
	})
	timer := time.NewTimer(f.timeout)
	defer timer.Stop()
	select {
	case m := <-done:
		if m != nil {
			return m, false, nil
		}
	case <-timer.C:
		f.cache.putFailure(k, r.client, f.now()) // later queries do not wait
	}
	return old, true, nil
}

// keyOf returns all that the answer to a request depends on.
func keyOf(r request) cacheKey {
	opt, q := r.msg.IsEdns0(), r.msg.Question[0]
	k := cacheKey{
		name: lowerString(q.Name), qtype: q.Qtype, class: q.Qclass, upstreams: fmt.Sprint(r.upstreams),
		do: opt != nil && opt.Do(), cd: r.msg.CheckingDisabled, ad: r.msg.AuthenticatedData, rd: r.msg.RecursionDesired,
	}
	for _, o := range endToEnd(opt) {
		k.options += o.String() + " "
	}
	if len(r.inside) > 0 {
		k.inside = r.client
	}
	return k
}

// fetch queries the upstreams and caches the answer. Identical queries at the same time are sent
// once.
func (f *forwarder) fetch(ctx context.Context, k cacheKey, r request) (*mdns.Msg, error) {
	v, err, _ := f.flight.Do(fmt.Sprint(k, r.tcp, offeredSize(r.msg)), func() (any, error) {
		answer, err := f.exchange(ctx, upstreamQuery(r.msg), r)
		switch {
		case err == nil:
			f.cache.put(k, answer, r.client, f.now())
		case ctx.Err() != nil: // that says nothing about the upstreams
			err = ctx.Err()
		case !hasVerbatim(err):
			f.cache.putFailure(k, r.client, f.now())
		}
		return answer, err
	})
	if err != nil {
		return nil, err
	}
	return v.(*mdns.Msg).Copy(), nil
}

// offeredSize returns the size of answers that a query offers by EDNS, or zero if it has no EDNS.
func offeredSize(m *mdns.Msg) uint16 {
	if opt := m.IsEdns0(); opt != nil {
		return opt.UDPSize()
	}
	return 0
}

// upstreamQuery returns the query that asks another server for the answer to a client's.
func upstreamQuery(asked *mdns.Msg) *mdns.Msg {
	m := new(mdns.Msg).SetQuestion(asked.Question[0].Name, asked.Question[0].Qtype)
	m.Question[0].Qclass = asked.Question[0].Qclass
	m.CheckingDisabled, m.AuthenticatedData, m.RecursionDesired = asked.CheckingDisabled, asked.AuthenticatedData, asked.RecursionDesired
	if opt := asked.IsEdns0(); opt != nil {
		m.SetEdns0(ednsSize, opt.Do()).IsEdns0().Option = endToEnd(opt)
	}
	return m
}
