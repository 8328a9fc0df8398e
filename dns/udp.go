package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/internal/overlimit"
)

// serveUDP answers queries on one socket until listening ends. Forwarded queries use ctx instead,
// because clients of other addresses may wait for the same upstream answer.
func (s *Server) serveUDP(ctx, listening context.Context, addr netip.AddrPort) error {
	conn, err := listenUDP(listening, addr)
	if err != nil {
		return err
	}
	defer closeOnDone(listening, conn)()
	return s.answerUDP(ctx, conn)
}

// answerUDP answers queries until conn is closed.
func (s *Server) answerUDP(ctx context.Context, conn *net.UDPConn) error {
	queries, err := newBatch(conn)
	if err != nil {
		return err
	}
	server, err := addrOf(conn.LocalAddr())
	if err != nil {
		return err
	}
	var q query
	var repeats *recent
	for {
		n, err := queries.read()
		if err != nil {
			if transient(err) {
				continue
			}
			return err
		}
		s.countUnread(queries)
		began, tables := time.Now(), s.tables.Load()
		if repeats == nil && s.offload.Load() != nil {
			repeats = newRecent(began)
		}
		for i := range n {
			packet, from := queries.query(i)
			clientIP := clientOf(from)
			answer, client, what := tables.answer(&q, queries.buffer(i), packet, clientIP, false)
			switch what {
			case drop:
				continue
			case send:
				s.counters.count(answer, fromTables, time.Since(began))
				if repeats != nil && client != nil && !q.random && repeats.repeated(clientIP, packet, began) {
					s.share(tables, server, clientIP, packet, answer)
				}
			case forward:
				if s.forwards.acquire(clientIP) {
					s.forward(ctx, conn, pendingQuery{append([]byte(nil), packet...), q.udpSize, from, clientIP, client, began})
					continue
				}
				answer = q.errorReply(queries.buffer(i), mdns.RcodeServerFailure)
				s.counters.count(answer, fromUpstream, time.Since(began))
			}
			queries.add(i, answer)
		}
		if err := queries.flush(); err != nil && !errors.Is(err, net.ErrClosed) {
			s.cfg.Logger.Debug("cannot send an answer", "error", err)
		}
	}
}

// countUnread counts the queries for which the backlog or the socket had no room.
func (s *Server) countUnread(queries *batch) {
	for _, client := range queries.refused {
		s.counters.shed.Add(1)
		s.cfg.OnLimit(overlimit.DNSBacklog, maxBacklog/2, client)
	}
	queries.refused = queries.refused[:0]
	if queries.backlog.empty() { // a full buffer leaves a backlog, so a quiet resolver saves the system call
		return
	}
	for range queries.takeDrops() {
		s.counters.shed.Add(1)
		s.cfg.OnLimit(overlimit.DNSBacklog, 0, netip.Addr{})
	}
}

// clientOf returns the address that identifies the client.
func clientOf(from netip.AddrPort) netip.Addr { return from.Addr().Unmap().WithZone("") }

// pendingQuery is a query that is forwarded to upstreams.
type pendingQuery struct {
	packet []byte
	size   int
	from   netip.AddrPort
	client netip.Addr
	config *client
	began  time.Time
}

// forward answers a query from upstreams. The caller has acquired a slot in s.forwards.
func (s *Server) forward(ctx context.Context, conn *net.UDPConn, f pendingQuery) {
	s.inFlight.Go(func() {
		defer s.forwards.release(f.client)
		if reply := s.fwd.forward(ctx, f.packet, f.client, f.config, f.size); reply != nil {
			s.counters.count(reply, fromUpstream, time.Since(f.began))
			s.write(conn, reply, f.from)
		}
	})
}

// write sends an answer. Errors are only logged, because clients retry lost datagrams.
func (s *Server) write(conn *net.UDPConn, answer []byte, to netip.AddrPort) {
	if _, err := conn.WriteToUDPAddrPort(answer, to); err != nil && !errors.Is(err, net.ErrClosed) {
		s.cfg.Logger.Debug("cannot send an answer", "to", to, "error", err)
	}
}
