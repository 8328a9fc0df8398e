// Package http1 is the proxy's server for HTTP/1, and has the parts of that protocol that its client needs too.
//
// net/http's server does not suit a proxy that must change nothing: it rewrites the names of fields, sends status 100 by itself, and
// cannot respond while it reads a body. It also starts a goroutine for each request to detect a disconnect, which costs more CPU time
// than the rest. This server handles a small request in the goroutine that read it, with one system call to read and one to write,
// and watches for a disconnect only if the response is slow. An idle connection holds no buffers.
//
// net/http still parses the head of each request, and so decides what is ambiguous. Its server gets the connections with HTTP/2.
package http1

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/connqueue"
)

// Server serves connections with the settings of an http.Server.
type Server struct {
	// Unreadable is called with the client's address when the TLS handshake fails, the first request does not come, or the head of a
	// request is invalid or incomplete. It may be replaced before Serve.
	Unreadable func(client string, err error)
	// MaxHead limits the head of a request of HTTP/1, in bytes. New sets it to the limit of HTTP/2, and it may be changed before Serve.
	MaxHead int

	std        *http.Server
	rest       *connqueue.Queue // connections for std
	report     func(net.Conn, http.ConnState)
	encryption *tls.Config

	ended atomic.Bool // whether Shutdown was called
	mu    sync.Mutex
	conns map[*conn]struct{}
	idle  map[net.Conn]time.Time // connections of std without a request, and since when
}

// New returns a server with the settings of std, which must not be modified afterwards. Both ReadHeaderTimeout and IdleTimeout
// must be set. ConnState is called only for new and closed connections.
func New(std *http.Server) *Server {
	s := &Server{std: std, rest: connqueue.New(), report: std.ConnState, encryption: std.TLSConfig.Clone(), conns: map[*conn]struct{}{}}
	s.idle = map[net.Conn]time.Time{}
	s.Unreadable, s.MaxHead = func(string, error) {}, cmp.Or(std.MaxHeaderBytes, http.DefaultMaxHeaderBytes)
	if s.report == nil {
		s.report = func(net.Conn, http.ConnState) {}
	}
	std.ConnState = func(c net.Conn, state http.ConnState) {
		s.noteIdle(c, state == http.StateIdle)
		if state == http.StateClosed { // accept has reported it as new
			s.report(c, state)
		}
	}
	go func() { _ = std.Serve(s.rest) }()
	return s
}

// Serve serves the TCP connections from l until l is closed.
func (s *Server) Serve(l net.Listener) { s.accept(l, nil) }

// ServeTLS is like Serve, but with TLS.
func (s *Server) ServeTLS(l net.Listener) { s.accept(l, s.encryption) }

func (s *Server) accept(l net.Listener, encryption *tls.Config) {
	const pause = 50 * time.Millisecond
	for {
		raw, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // too many files are open, for example
			<-time.After(pause)
			continue
		}
		s.report(raw, http.StateNew)
		if c := s.track(raw); c != nil {
			go c.serve(encryption)
		}
	}
}

// track registers a new connection. If the server is shutting down, it closes the connection and returns nil.
func (s *Server) track(raw net.Conn) *conn {
	c := newConn(s, raw)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended.Load() {
		c.close()
		return nil
	}
	s.conns[c] = struct{}{}
	return c
}

func (s *Server) forget(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

func (s *Server) noteIdle(c net.Conn, idle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if idle {
		s.idle[c] = time.Now()
	} else {
		delete(s.idle, c)
	}
}

// CloseIdle closes the connections without a request that match selects. match must not block.
func (s *Server) CloseIdle(match func(net.Conn) bool) {
	s.closeIdle(match)
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, since := range s.idle {
		if time.Since(since) > time.Second && match(c) { // HTTP/2 reports it before the last frame is flushed
			delete(s.idle, c)
			go c.Close() // TLS waits a few seconds for a client that does not read
		}
	}
}

// Shutdown closes idle connections and waits for requests in flight. The caller must close the listeners first.
func (s *Server) Shutdown(ctx context.Context) error {
	s.ended.Store(true)
	err := s.std.Shutdown(ctx)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !s.closeIdle(func(net.Conn) bool { return true }) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
	return err
}

// closeIdle closes idle connections with HTTP/1. It reports whether no connections remain.
func (s *Server) closeIdle(match func(net.Conn) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now().Unix()
	for c := range s.conns {
		if now >= c.idleFrom.Load() && match(c.raw) {
			c.raw.Close()
		}
	}
	return len(s.conns) == 0
}
