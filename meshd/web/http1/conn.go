package http1

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/meshd/web/coalesce"
)

// conn is a client connection on the fast path.
type conn struct {
	net.Conn          // with TLS a *tls.Conn
	raw      net.Conn // as the listener returned it
	server   *Server
	ctx      context.Context // base context of its requests
	client   string          // remote address
	tls      *tls.ConnectionState

	in       input
	watcher  disconnectWatcher
	idleFrom atomic.Int64 // the Unix time from which Shutdown may close the connection
}

// busy is the value of idleFrom while a request is in flight.
const busy = math.MaxInt64

// newTime is how long Shutdown waits for the first request of a connection.
const newTime = 5 * time.Second

func newConn(s *Server, raw net.Conn) *conn {
	c := &conn{Conn: raw, raw: raw, server: s}
	c.idleFrom.Store(time.Now().Add(newTime).Unix())
	return c
}

func (c *conn) close() {
	c.Close()
	c.server.report(c.raw, http.StateClosed)
}

// serve handles requests until the connection closes or is handed over to net/http.
func (c *conn) serve(encryption *tls.Config) {
	defer c.server.forget(c)
	defer func() {
		if reason := recover(); reason != nil {
			if err, _ := reason.(error); !errors.Is(err, http.ErrAbortHandler) && c.server.std.ErrorLog != nil {
				c.server.std.ErrorLog.Printf("http: panic serving %s: %v\n%s", c.client, reason, debug.Stack())
			}
			c.close()
		}
	}()
	if rest := c.run(encryption); rest == nil || !c.server.rest.Put(rest) {
		c.close()
	}
}

// run serves requests on the fast path. It returns the connection to hand over to net/http, or nil if it should be closed.
func (c *conn) run(encryption *tls.Config) net.Conn {
	c.client = c.RemoteAddr().String()
	c.ctx = context.WithValue(context.WithValue(context.Background(), http.ServerContextKey, c.server.std), http.LocalAddrContextKey, c.LocalAddr())
	if encryption != nil {
		if err := c.handshake(encryption); err != nil {
			return nil
		}
		if p := c.tls.NegotiatedProtocol; p != "" && p != "http/1.1" {
			return c.Conn
		}
	}
	if c.watcher.socket = socketOf(c.raw); c.watcher.socket == nil {
		return c.rest(nil)
	}
	c.in.open(c.Conn)
	for wait := c.server.std.ReadHeaderTimeout; ; wait = c.server.std.IdleTimeout {
		if err := c.in.await(wait, c.server.std.ReadHeaderTimeout); err != nil {
			return nil
		}
		c.idleFrom.Store(busy)
		r, read := c.in.request()
		if r == nil {
			return c.rest(read)
		}
		if !c.handle(r) {
			return nil
		}
		c.idleFrom.Store(0)
		runtime.Gosched() // under load, the next request arrives meanwhile, which saves a read that finds nothing
	}
}

// handle runs the handler for a request. It reports whether the connection can be kept alive.
func (c *conn) handle(r *http.Request) bool {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	r = r.WithContext(ctx)
	r.RemoteAddr, r.TLS = c.client, c.tls
	w := newResponse(c, r)
	c.watcher.begin(cancel)
	defer func() {
		if c.watcher.end() {
			c.in.until = time.Time{}
		}
	}()
	c.server.std.Handler.ServeHTTP(w, r)
	return w.finish()
}

// handshake performs the TLS handshake and replaces c.Conn with the TLS connection.
func (c *conn) handshake(encryption *tls.Config) error {
	joined := &coalesce.Server{Conn: c.raw}
	encrypted := tls.Server(joined, encryption)
	c.SetDeadline(time.Now().Add(c.server.std.ReadHeaderTimeout))
	err := encrypted.HandshakeContext(c.ctx)
	var other tls.RecordHeaderError
	if errors.As(err, &other) && other.Conn != nil && other.RecordHeader[0] >= 'A' && other.RecordHeader[0] <= 'Z' { // looks like an HTTP method
		_, _ = io.WriteString(other.Conn, "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n")
	}
	if err != nil {
		return err
	}
	c.SetDeadline(time.Time{})
	state := encrypted.ConnectionState()
	joined.Enabled = state.NegotiatedProtocol == "h2"
	c.Conn, c.tls = encrypted, &state
	return nil
}

// rest wraps the connection for net/http, so that the bytes already read are replayed.
func (c *conn) rest(read []byte) net.Conn {
	if encrypted, ok := c.Conn.(*tls.Conn); ok {
		return &replayedTLS{replayed{c.Conn, read}, encrypted}
	}
	if bytes.HasPrefix(read, []byte("PRI * HTTP/2.0")) {
		return &replayed{coalesce.Plain(c.Conn), read}
	}
	return &replayed{c.Conn, read}
}

// socketOf returns the underlying TCP connection of c, or nil if there is none.
func socketOf(c net.Conn) *net.TCPConn {
	for {
		switch conn := c.(type) {
		case *net.TCPConn:
			return conn
		case interface{ NetConn() net.Conn }:
			c = conn.NetConn()
		case interface{ Raw() net.Conn }: // a PROXY protocol connection
			c = conn.Raw()
		default:
			return nil
		}
	}
}
