package http1

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/coalesce"
)

// conn is a client connection.
type conn struct {
	net.Conn          // with TLS a *tls.Conn
	raw      net.Conn // as the listener returned it
	server   *Server
	ctx      context.Context // base context of its requests
	client   string          // remote address
	tls      *tls.ConnectionState

	in       input
	peer     Peer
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
	c.peer.closed.Store(true)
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

// run serves requests in HTTP/1. It returns the connection to hand over to net/http, or nil if it should be closed.
func (c *conn) run(encryption *tls.Config) net.Conn {
	c.client = c.RemoteAddr().String()
	c.ctx = context.WithValue(context.WithValue(context.Background(), http.ServerContextKey, c.server.std), http.LocalAddrContextKey, c.LocalAddr())
	if encryption != nil {
		if err := c.handshake(encryption); err != nil {
			c.server.Unreadable(c.client, err)
			return nil
		}
		if p := c.tls.NegotiatedProtocol; p != "" && p != "http/1.1" {
			return c.Conn
		}
	}
	c.peer.socket = socketOf(c.raw)
	c.in.open(c.Conn)
	if err := c.in.await(c.server.std.ReadHeaderTimeout); err != nil {
		c.server.Unreadable(c.client, err)
		return nil
	}
	for first := true; first || c.in.await(c.server.std.IdleTimeout) == nil; first = false {
		c.idleFrom.Store(busy)
		r, head, err := c.in.request(c.server.std.ReadHeaderTimeout, c.server.MaxHead)
		if err != nil {
			return c.refuse(head, first, err)
		}
		if !c.handle(r, head) {
			break
		}
		c.idleFrom.Store(0)
		runtime.Gosched() // under load, the next request arrives meanwhile, which saves a read that finds nothing
	}
	return nil
}

// refuse responds to what is no request of HTTP/1. If it begins HTTP/2, it returns the connection for that.
func (c *conn) refuse(head Head, first bool, err error) net.Conn {
	if p := c.server.std.Protocols; head == preface && first && c.tls == nil && p != nil && p.UnencryptedHTTP2() {
		c.SetDeadline(time.Time{})
		return &replayed{coalesce.Plain(c.Conn), append([]byte(head), c.in.rest()...)}
	}
	c.server.Unreadable(c.client, err)
	if status := refusal(0); errors.As(err, &status) {
		fmt.Fprintf(c, "HTTP/1.1 %s\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n%[1]s", status)
		c.linger()
	}
	return nil
}

// preface is how HTTP/2 begins without TLS.
const preface = "PRI * HTTP/2.0\r\n\r\n"

// handle runs the handler for a request. It reports whether the connection can be kept alive.
func (c *conn) handle(r *http.Request, head Head) bool {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	r = r.WithContext(ctx)
	r.RemoteAddr, r.TLS = c.client, c.tls
	w := newResponse(c, r, head)
	if w.body = c.attachBody(r, cancel); w.body == nil {
		c.peer.begin(cancel)
	}
	defer func() {
		if !w.ended {
			w.abort()
		}
		w.free()
		unread := w.body != nil && !w.body.stop()
		if c.peer.end() || w.body != nil {
			c.in.until = time.Time{}
		}
		if c.in.free(); w.closes && (unread || c.in.buffer != nil) {
			c.linger()
		}
	}()
	c.server.std.Handler.ServeHTTP(w, r)
	w.End()
	return !w.closes
}

// lingerTime is how long a client may go on sending after the last response.
const lingerTime = 5 * time.Second

// linger discards input before the connection is closed. Unread bytes would cause a reset, and the client could miss the response.
func (c *conn) linger() {
	c.idleFrom.Store(time.Now().Add(time.Second).Unix())
	c.SetDeadline(time.Now().Add(lingerTime))
	if CloseWrite(c.Conn) == nil {
		_, _ = io.Copy(io.Discard, c.raw)
	}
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
