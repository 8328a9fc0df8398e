package dns

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"

	mdns "github.com/miekg/dns"
)

// DialFunc connects to the next resolver of a client over "udp" or "tcp".
type DialFunc func(ctx context.Context, client netip.Addr, network string) (net.Conn, error)

// errIsolated means that the client's queries may not leave its networks.
var errIsolated = errors.New("the client is isolated")

// SetNext makes the server ask the next resolver of clients with Client.Decline, instead of refusing their queries. It may be called at
// any time.
func (s *Server) SetNext(dial DialFunc) { s.fwd.next.Store(&dial) }

// DialInsideFunc connects to a server over "udp" or "tcp", from the network namespace of a client.
type DialInsideFunc func(ctx context.Context, client netip.Addr, network string, server netip.AddrPort) (net.Conn, error)

// SetInside makes the server obey Client.Inside. It may be called at any time.
func (s *Server) SetInside(dial DialInsideFunc) { s.fwd.inside.Store(&dial) }

// nextQuery identifies a query that waits for a client's next resolver.
type nextQuery struct {
	client   netip.Addr
	id       uint16
	question mdns.Question
}

// askNext queries a client's next resolver. Its answers are not cached, because containers come and go on its networks, and neither are
// its failures.
func (f *forwarder) askNext(ctx context.Context, asked *mdns.Msg, client netip.Addr) (*mdns.Msg, error) {
	next := f.next.Load()
	if next == nil {
		return ownReply(asked, mdns.RcodeRefused), nil
	}
	m := upstreamQuery(asked)
	sent := nextQuery{client, m.Id, m.Question[0]}
	f.atNext.Store(sent, nil)
	defer f.atNext.Delete(sent)
	ask := func(network string) (*mdns.Msg, error) {
		return f.exchangeOn(ctx, m, exchangeTimeout, client, func(ctx context.Context) (net.Conn, error) { return (*next)(ctx, client, network) })
	}
	answer, err := ask("udp")
	if err == nil && answer.Truncated {
		answer, err = ask("tcp")
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return answer, nil
}

// returned reports whether a query comes back from the client's next resolver, which has this one as its upstream.
func (f *forwarder) returned(asked *mdns.Msg, client netip.Addr) bool {
	_, ok := f.atNext.Load(nextQuery{client, asked.Id, asked.Question[0]})
	return ok
}
