package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"
)

// verifiedListener applies the control port's limits for handshakes to another public port. It
// accepts connections after their handshake has finished.
type verifiedListener struct {
	*listener
	tls        *tls.Config
	public     bool
	ready      chan acceptResult
	ctx        context.Context //nolint:containedctx // cancelled by Close
	end        context.CancelFunc
	handshakes sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// ListenVerified returns a listener for connections of l that have passed the TLS handshake with
// cfg. Until then, callers have the same limits as on the control port.
func ListenVerified(l net.Listener, cfg *tls.Config, log *slog.Logger) net.Listener {
	return listenTLS(l, cfg, log, false)
}

// publicBytes and publicTime limit a connection of ListenPublic until its client is authenticated.
const publicBytes, publicTime = 96 << 10, 30 * time.Second

// ListenPublic is like ListenVerified for a port where anybody passes the handshake. A connection stays limited, and has to make room for
// new ones, until Authenticated is called for it.
func ListenPublic(l net.Listener, cfg *tls.Config, log *slog.Logger) net.Listener {
	return listenTLS(l, cfg, log, true)
}

// Authenticated ends the limits of a connection of ListenPublic. It ignores other connections.
func Authenticated(c net.Conn) {
	if t, ok := c.(*tls.Conn); ok {
		if below, ok := t.NetConn().(*conn); ok && !below.authenticated.Load() {
			below.handshakeDone()
		}
	}
}

// SourceOf returns the key by which the client of a connection is counted. c may be nil.
func SourceOf(c net.Conn) string {
	if c == nil || c.RemoteAddr() == nil {
		return ""
	}
	return sourceOf(c.RemoteAddr())
}

func listenTLS(l net.Listener, cfg *tls.Config, log *slog.Logger, public bool) net.Listener {
	v := &verifiedListener{public: public, listener: newListener(l, log), tls: withTurns(cfg), ready: make(chan acceptResult)}
	v.ctx, v.end = context.WithCancel(context.Background())
	v.handshakes.Go(v.accept)
	return v
}

func (v *verifiedListener) accept() {
	for v.ctx.Err() == nil {
		raw, err := v.listener.Accept()
		if err != nil {
			v.deliver(acceptResult{err: err})
			continue
		}
		v.handshakes.Go(func() { v.verify(raw) })
	}
}

func (v *verifiedListener) verify(raw net.Conn) {
	c := tls.Server(raw, v.tls)
	ctx, cancel := context.WithTimeout(v.ctx, handshakeTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		v.log.Debug("handshake failed", "address", raw.RemoteAddr().String(), "error", err)
		sendHTTPHint(raw, err)
		raw.Close()
		return
	}
	if below := connOf(c); v.public {
		below.handshake.end()
		below.bytesLeft.Store(publicBytes)
		time.AfterFunc(publicTime, func() {
			if !below.authenticated.Load() {
				below.Close()
			}
		})
	} else {
		below.handshakeDone()
	}
	if !v.deliver(acceptResult{conn: c}) {
		raw.Close()
	}
}

// sendHTTPHint answers a client that uses HTTP without TLS, as net/http does.
func sendHTTPHint(c net.Conn, err error) {
	var header tls.RecordHeaderError
	if !errors.As(err, &header) {
		return
	}
	switch string(header.RecordHeader[:]) {
	case "GET /", "HEAD ", "POST ", "PUT /", "DELET", "OPTIO":
		_ = c.SetWriteDeadline(time.Now().Add(time.Second))
		_, _ = io.WriteString(c, "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n")
	}
}

func (v *verifiedListener) deliver(a acceptResult) bool {
	select {
	case v.ready <- a:
		return true
	case <-v.ctx.Done():
		return false
	}
}

// Accept implements net.Listener.
func (v *verifiedListener) Accept() (net.Conn, error) {
	select {
	case a := <-v.ready:
		return a.conn, a.err
	case <-v.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (v *verifiedListener) Close() error {
	v.end()
	err := v.listener.Close()
	v.handshakes.Wait()
	return err
}
