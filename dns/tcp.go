package dns

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	mdns "github.com/miekg/dns"
)

// serveTCP accepts connections until listening ends, and then closes them. As in serveUDP,
// forwarded queries use ctx.
func (s *Server) serveTCP(ctx, listening context.Context, addr netip.AddrPort) error {
	l, err := listenTCP(listening, addr)
	if err != nil {
		return err
	}
	defer closeOnDone(listening, l)()
	return s.answerTCP(ctx, listening, l)
}

// answerTCP accepts connections until that fails.
func (s *Server) answerTCP(ctx, listening context.Context, l net.Listener) error {
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		clientIP, err := addrOf(conn.RemoteAddr())
		counted := clientIP
		if s.tables.Load().clients[clientIP] == nil {
			counted = netip.Addr{} // all unknown clients share one limit, however many addresses they use
		}
		if err != nil || !s.conns.acquire(counted) {
			conn.Close()
			continue
		}
		s.inFlight.Go(func() {
			defer s.conns.release(counted)
			defer closeOnDone(listening, conn)()
			if err := s.serveConn(ctx, conn, clientIP, counted); err != nil && listening.Err() == nil {
				s.cfg.Logger.Debug("TCP connection closed", "client", clientIP, "error", err)
			}
		})
	}
}

// serveConn answers the queries of a TCP connection one after the other. It allocates memory for
// the data received, not for the length announced. counted is the client's key in the quotas.
func (s *Server) serveConn(ctx context.Context, conn net.Conn, clientIP, counted netip.Addr) error {
	var q query
	var length [2]byte
	out := make([]byte, 0, plainSize)
	for {
		if err := conn.SetDeadline(time.Now().Add(tcpIdle)); err != nil {
			return err
		}
		if _, err := io.ReadFull(conn, length[:]); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		n := int(binary.BigEndian.Uint16(length[:]))
		var packet []byte
		err := s.transfer(counted, n, func() (err error) {
			packet, err = io.ReadAll(io.LimitReader(conn, int64(n)))
			return err
		})
		if err != nil || len(packet) < n {
			return err
		}
		began, knew := time.Now(), fromTables
		release := s.fwd.clientLocks.take(clientIP) // a list of SRV records of 64 KiB takes milliseconds
		answer, client, what := s.tables.Load().answer(&q, out, packet, clientIP, true)
		release()
		if what == forward {
			answer, knew = s.forwardTCP(ctx, &q, packet, clientIP, client), fromUpstream
		}
		if len(answer) == 0 {
			return nil
		}
		s.counters.count(answer, knew, time.Since(began))
		if err := conn.SetDeadline(time.Now().Add(tcpIdle)); err != nil {
			return err
		}
		frame := binary.BigEndian.AppendUint16(make([]byte, 0, len(answer)+2), uint16(len(answer)))
		err = s.transfer(counted, len(answer), func() error {
			_, err := conn.Write(append(frame, answer...))
			return err
		})
		if err != nil {
			return err
		}
	}
}

// forwardTCP returns the answer of an upstream, or SERVFAIL if too many queries of the client wait for one.
func (s *Server) forwardTCP(ctx context.Context, q *query, packet []byte, clientIP netip.Addr, c *client) []byte {
	if !s.forwards.acquire(clientIP) {
		return q.errorReply(nil, mdns.RcodeServerFailure)
	}
	defer s.forwards.release(clientIP)
	return s.fwd.forward(ctx, packet, clientIP, c, tcpSize)
}

var errTooManyLarge = errors.New("too many large messages are in transit")

// transfer calls do, which reads or writes a message of a size, unless that exceeds the client's quota.
func (s *Server) transfer(counted netip.Addr, size int, do func() error) error {
	if size <= largeMessage {
		return do()
	}
	if !s.large.acquire(counted) {
		return errTooManyLarge
	}
	defer s.large.release(counted)
	return do()
}

// addrOf returns the IP address of one end of a connection.
func addrOf(end net.Addr) (netip.Addr, error) {
	a, err := netip.ParseAddrPort(end.String())
	return a.Addr().Unmap().WithZone(""), err
}
