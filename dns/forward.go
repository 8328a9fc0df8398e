package dns

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

// manyRecords is the number of records from which an answer takes notable time to encode.
const manyRecords = 64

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

	next atomic.Pointer[DialFunc]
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
}

// forward answers a packet from upstreams and returns the answer in wire form, of at most size
// bytes. It returns nil if the packet is invalid.
func (f *forwarder) forward(ctx context.Context, packet []byte, clientIP netip.Addr, c *client, size int) []byte {
	asked, err := unpackQuery(packet)
	if err != nil {
		return nil
	}
	answer, stale, err := f.askThroughGate(ctx, asked, clientIP, c)
	if err != nil {
		f.log.Debug("cannot resolve", "name", asked.Question[0].Name, "error", err)
		answer = new(mdns.Msg).SetRcode(asked, mdns.RcodeServerFailure)
		answer.RecursionAvailable = true
	}
	if len(answer.Answer)+len(answer.Ns)+len(answer.Extra) > manyRecords {
		defer f.clientLocks.take(clientIP)()
	}
	matchQuery(answer, asked)
	answer.Extra = withoutOPT(answer.Extra)
	if opt := asked.IsEdns0(); opt != nil {
		answer.SetEdns0(ednsSize, opt.Do())
		if stale {
			own := answer.IsEdns0()
			own.Option = append(own.Option, &mdns.EDNS0_EDE{InfoCode: mdns.ExtendedErrorCodeStaleAnswer}) // RFC 8914
		}
	}
	answer.Compress = true
	answer.Truncate(size)
	data, err := answer.Pack()
	if err != nil {
		f.log.Debug("cannot encode an upstream answer", "name", asked.Question[0].Name, "error", err)
		answer = new(mdns.Msg).SetRcode(asked, mdns.RcodeServerFailure)
		data, _ = answer.Pack()
	}
	return data
}

// ask returns the answer of a client's next resolver, or of its upstreams.
func (f *forwarder) ask(ctx context.Context, asked *mdns.Msg, clientIP netip.Addr, c *client, toNext bool) (_ *mdns.Msg, stale bool, _ error) {
	switch {
	case toNext:
		answer, err := f.askNext(ctx, asked, clientIP)
		return answer, false, err
	case c.isolated:
		return nil, false, errIsolated
	}
	answer, stale, err := f.resolve(ctx, request{asked, clientIP, c.upstreams, c.options})
	if len(c.upstreams) > 0 {
		if f.forwarded.Add(1); err != nil || answer.Rcode == mdns.RcodeServerFailure || answer.Rcode == mdns.RcodeRefused {
			f.failed.Add(1)
		}
	}
	return answer, stale, err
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
	opt := r.msg.IsEdns0()
	q := r.msg.Question[0]
	k := cacheKey{
		name: lowerString(q.Name), qtype: q.Qtype, do: opt != nil && opt.Do(),
		cd: r.msg.CheckingDisabled, upstreams: fmt.Sprint(r.upstreams),
	}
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

// fetch queries the upstreams and caches the answer. Identical queries at the same time are sent
// once.
func (f *forwarder) fetch(ctx context.Context, k cacheKey, r request) (*mdns.Msg, error) {
	v, err, _ := f.flight.Do(fmt.Sprint(k), func() (any, error) {
		answer, err := f.exchange(ctx, upstreamQuery(r.msg), r)
		if err != nil {
			f.cache.putFailure(k, r.client, f.now())
			return nil, err
		}
		f.cache.put(k, answer, r.client, f.now())
		return answer, nil
	})
	if err != nil {
		return nil, err
	}
	return v.(*mdns.Msg).Copy(), nil
}

// upstreamQuery returns the query that asks another server for the answer to a client's.
func upstreamQuery(asked *mdns.Msg) *mdns.Msg {
	m := new(mdns.Msg).SetQuestion(asked.Question[0].Name, asked.Question[0].Qtype)
	m.CheckingDisabled = asked.CheckingDisabled
	if opt := asked.IsEdns0(); opt != nil {
		m.SetEdns0(ednsSize, opt.Do()) // EDNS options apply to one hop only (RFC 6891, 6.1.1)
	}
	return m
}
