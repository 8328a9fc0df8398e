// Package h2 runs the HTTP/2 of net/http on connections that the caller sets up:
//
//   - [Serve] serves a single connection, such as one that has been upgraded.
//   - [Transport] dials once for all requests that wait for a connection.
package h2

import (
	"context"
	"net"
	"net/http"
	"time"
)

// prefaceTimeout is how long a client without TLS may take to begin. net/http allows one with TLS the same time.
const prefaceTimeout = 10 * time.Second

// protocols returns HTTP/2 with and without TLS.
func protocols() *http.Protocols {
	var p http.Protocols
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &p
}

// Serve starts to serve conn, and returns a channel that is closed after the connection has ended. The contexts of requests derive
// from ctx. If conn has a TLS state, it must have negotiated "h2".
//
// srv must be new. Serve sets its Protocols, ReadHeaderTimeout, BaseContext and ConnState. Its Shutdown and Close apply to conn.
func Serve(ctx context.Context, srv *http.Server, conn net.Conn) <-chan struct{} {
	ended := make(chan struct{})
	srv.Protocols, srv.ReadHeaderTimeout = protocols(), prefaceTimeout
	srv.BaseContext = func(net.Listener) context.Context { return ctx }
	srv.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			close(ended)
		}
	}
	_ = srv.Serve(&single{conn: conn}) // returns the error of the second Accept, and leaves the connection open
	return ended
}

// single is a listener with one connection.
type single struct {
	conn     net.Conn
	accepted bool
}

func (l *single) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *single) Close() error   { return nil }
func (l *single) Addr() net.Addr { return l.conn.LocalAddr() }
