package dns

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"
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
			if err := s.serveConn(ctx, conn, clientIP); err != nil && listening.Err() == nil {
				s.cfg.Logger.Debug("TCP connection closed", "client", clientIP, "error", err)
			}
		})
	}
}

// serveConn answers the queries of a TCP connection one after the other. It allocates memory for
// the data received, not for the length announced.
func (s *Server) serveConn(ctx context.Context, conn net.Conn, clientIP netip.Addr) error {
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
		packet, err := io.ReadAll(io.LimitReader(conn, int64(n)))
		if err != nil || len(packet) < n {
			return err
		}
		began, knew := time.Now(), fromTables
		release := s.fwd.clientLocks.take(clientIP) // a list of SRV records of 64 KiB takes milliseconds
		answer, client, what := s.tables.Load().answer(&q, out, packet, clientIP, true)
		release()
		if what == forward {
			answer, knew = s.fwd.forward(ctx, packet, clientIP, client, tcpSize), fromUpstream
		}
		if len(answer) == 0 {
			return nil
		}
		s.counters.count(answer, knew, time.Since(began))
		if err := conn.SetDeadline(time.Now().Add(tcpIdle)); err != nil {
			return err
		}
		frame := binary.BigEndian.AppendUint16(make([]byte, 0, len(answer)+2), uint16(len(answer)))
		if _, err := conn.Write(append(frame, answer...)); err != nil {
			return err
		}
	}
}

// addrOf returns the IP address of one end of a connection.
func addrOf(end net.Addr) (netip.Addr, error) {
	a, err := netip.ParseAddrPort(end.String())
	return a.Addr().Unmap().WithZone(""), err
}
