package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/h2"
)

// anonymous is the role of callers without a certificate.
const anonymous certs.Role = ""

var errTooManyConns = errors.New("too many connections from this caller")

// tls returns the TLS configuration of the port. Clients must negotiate a protocol. Otherwise
// Go's server would use HTTP/1.1, which has other limits.
func (s *Server) tls() *tls.Config {
	cfg := s.cfg.Keeper.ServerTLS(protoRPC, protoRaft, protoTunnel, protoBulk)
	if s.cfg.Worker {
		cfg.NextProtos = []string{protoBulk, ProtoReconnect}
	}
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if c, ok := h.Conn.(*conn); ok {
			c.generation.Store(s.cfg.Keeper.Generation()) // read before the verification, so it is never too new
		}
		return nil, nil //nolint:nilnil // nil means that cfg applies
	}
	verify := cfg.VerifyConnection
	cfg.VerifyConnection = func(cs tls.ConnectionState) error {
		if cs.NegotiatedProtocol == "" {
			return errors.New("client did not request a protocol of the control port")
		}
		return verify(cs)
	}
	return withTurns(cfg)
}

// httpServer returns a server that handles the TLS handshakes. It passes each connection to the
// handler of its protocol, with the limits of its caller.
func (s *Server) httpServer(ctx context.Context) *http.Server {
	srv := &http.Server{
		Handler:           s,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: handshakeTimeout, // also limits the handshake
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
	}
	stopping := make(chan struct{})
	srv.RegisterOnShutdown(sync.OnceFunc(func() { close(stopping) }))
	srv.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){}
	srv.TLSNextProto[protoRPC] = func(_ *http.Server, c *tls.Conn, _ http.Handler) {
		connOf(c).handshake.end()
		id := certIdentity(c)
		if err := s.countConn(c, id, s.callers[id.Role]); err != nil {
			s.rejectConn(c, err)
			return
		}
		if id.Role == certs.RoleWorker {
			connOf(c).limiter = s.workerBytes.of(id.NodeID)
		}
		defer s.trackConn(c)()
		calls := callServer(srv, id.Role)
		ended := h2.Serve(withConn(ctx, c), calls, c)
		select {
		case <-ended:
		case <-stopping:
			_ = calls.Shutdown(ctx) // ctx has ended, so it only tells the client, and srv waits for the connection
			<-ended
		}
	}
	for proto, l := range s.listeners() {
		srv.TLSNextProto[proto] = func(_ *http.Server, c *tls.Conn, _ http.Handler) { s.handOver(ctx, c, l) }
	}
	return srv
}

// callServer returns the server for one connection of port, with the limits of the caller's role.
func callServer(port *http.Server, role certs.Role) *http.Server {
	l, ping := limitsFor(role), pingsFor(role)
	srv := &http.Server{
		Handler: port.Handler, MaxHeaderBytes: port.MaxHeaderBytes, ErrorLog: port.ErrorLog, IdleTimeout: 5 * time.Minute,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: l.streams, MaxReceiveBufferPerConnection: l.window, MaxReceiveBufferPerStream: l.window,
			MaxReadFrameSize: l.frame, SendPingTimeout: ping.after, PingTimeout: ping.timeout,
		},
	}
	if role == anonymous {
		srv.IdleTimeout = anonymousIdle
	}
	return srv
}

// countConn counts a connection towards its caller's limit. The handshake has finished.
func (s *Server) countConn(c *tls.Conn, id certs.Identity, q *quota) error {
	below := connOf(c)
	peer := id.NodeID
	if peer == "" {
		peer = below.source
		below.bytesLeft.Store(maxAnonymousBytes)
	} else {
		below.authenticated.Store(true)
	}
	if !below.acquire(q, peer) {
		return errTooManyConns
	}
	return nil
}

func (s *Server) rejectConn(c *tls.Conn, err error) {
	s.warn("connection refused", c, err)
	c.Close()
}

// warn logs an event of a connection. Rejected nodes retry immediately and indefinitely, for
// example managers that were removed while they were down. So warnings are limited per node and
// in total.
func (s *Server) warn(message string, c *tls.Conn, err error) {
	node := certIdentity(c).NodeID
	if node != "" && !s.nodeWarnings.Allow(node) {
		return
	}
	s.allWarnings.Do(func() {
		s.cfg.Logger.Warn(message, "protocol", c.ConnectionState().NegotiatedProtocol, "address", c.RemoteAddr(), "node", node, "error", err)
	})
}

// handOver passes a connection to l, and returns after it has been closed.
func (s *Server) handOver(ctx context.Context, c *tls.Conn, l *connListener) {
	connOf(c).handshake.end()
	s.calls.Add(1)
	defer s.calls.Done()
	id, err := s.authorizeConn(ctx, c, l)
	if err == nil {
		err = s.countConn(c, id, l.quota)
	}
	if err != nil {
		s.rejectConn(c, err)
		return
	}
	defer s.trackConn(c)()
	l.offer(c, id)
}
