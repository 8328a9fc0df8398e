package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

const (
	// maxHeaders is the maximum size of a request's headers, which may contain registry credentials, in bytes.
	maxHeaders = 256 << 10
	// headerTimeout limits the time until all headers of a request have arrived.
	headerTimeout = time.Minute
	// stopGrace is the time that requests have to finish when the server stops.
	stopGrace = time.Second
)

// Serve handles requests on l until ctx ends. It closes l and returns when every handler
// has returned.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	requests, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var handlers sync.WaitGroup // unlike Shutdown, it also waits for handlers with hijacked connections
	srv := s.HTTPServer(requests)
	serve := srv.Handler
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handlers.Add(1)
		defer handlers.Done()
		// A client may keep the connection of an exec open after the exec has ended. The handler
		// would wait for the client, and http.Server does not close hijacked connections.
		defer context.AfterFunc(requests, func() { _ = wire.ConnOf(r).Close() })()
		serve.ServeHTTP(w, r)
	})
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			s.stacks.Closed(c, ctx.Err() == nil)
		}
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		grace, done := context.WithTimeout(requests, stopGrace)
		defer done()
		if srv.Shutdown(grace) != nil {
			cancel()
			_ = srv.Close() // the error can only be about the listener, which Shutdown has already closed
		}
	}()
	err := srv.Serve(l)
	if !errors.Is(err, http.ErrServerClosed) && ctx.Err() == nil {
		return fmt.Errorf("api: serve: %w", err)
	}
	<-stopped
	cancel()
	handlers.Wait()
	s.engine.Close()
	return nil
}

// HTTPServer returns the server behind Serve, for a caller that starts and stops it itself. ctx is the parent of all requests.
func (s *Server) HTTPServer(ctx context.Context) *http.Server {
	// As at the engine's socket, clients may begin with HTTP/2. Those of restricted users may not, since their limits count connections.
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(!access.UserOf(ctx).Restricted())
	return &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r, done := wire.UntilHangup(r, wire.ConnOf(r))
			defer done()
			s.serveTrusted(w, r)
		}),
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return audit.WithPeer(wire.WithConn(ctx, c), c)
		},
		Protocols:         protocols,
		ReadHeaderTimeout: headerTimeout,
		MaxHeaderBytes:    maxHeaders,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
}

// serveTrusted handles a request if the client's certificate is still trusted. The listener has checked it only when the
// client connected. During a long request, such as an exec or events, serveTrusted checks the certificate repeatedly and
// closes the connection when it is no longer trusted.
func (s *Server) serveTrusted(w http.ResponseWriter, r *http.Request) {
	if s.trusts == nil || r.TLS == nil || !access.UserOf(r.Context()).Role.Valid() { // the port for users has another authority
		s.ServeHTTP(w, r)
		return
	}
	if err := s.trusts(r.TLS.PeerCertificates); err != nil {
		s.serve(w, r, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close")
			s.replyError(w, r, fault.New(http.StatusUnauthorized, "the client's certificate is no longer trusted: %v", err))
		})
		return
	}
	defer s.scheduleTrustCheck(r).Stop()
	s.ServeHTTP(w, r)
}

func (s *Server) scheduleTrustCheck(r *http.Request) *time.Timer {
	return time.AfterFunc(s.trustInterval, func() {
		switch {
		case r.Context().Err() != nil: // the request has ended
		case s.trusts(r.TLS.PeerCertificates) != nil:
			_ = wire.ConnOf(r).Close()
		default:
			s.scheduleTrustCheck(r)
		}
	})
}
