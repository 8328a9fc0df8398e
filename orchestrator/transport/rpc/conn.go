package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/certs"
)

// errTooManyBytes closes a connection whose caller has no certificate and sends too much.
var errTooManyBytes = errors.New("too many bytes without a certificate")

// conn is a connection to the control port. It counts the bytes received until the caller is
// authenticated.
type conn struct {
	net.Conn
	source        string
	authenticated atomic.Bool
	bytesLeft     atomic.Int64        // bytes that an unauthenticated caller may still send
	memory        *semaphore.Weighted // the caller's memory budget; set before the first request
	limiter       *rate.Limiter       // limits the caller's bytes per second; may be nil; set before the first request
	// generation is the generation of this node's certificates at the time when the caller was
	// verified.
	generation atomic.Uint64
	handshake  turn

	mu     sync.Mutex // protects the fields below
	slot   *slot
	closed bool
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	c.handshake.pause()
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.handshake.resume()
	}
	if !c.authenticated.Load() && c.bytesLeft.Add(-int64(n)) < 0 {
		return 0, errTooManyBytes
	}
	if n > 0 {
		time.Sleep(c.countBytes(n)) //nolint:forbidigo // delays the caller
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.handshake.pause()
	return c.Conn.Write(b)
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn }

// countBytes counts received bytes against the caller's limit. It returns how long to wait before
// reading more.
func (c *conn) countBytes(bytes int) time.Duration {
	if c.limiter == nil {
		return 0
	}
	return c.limiter.ReserveN(time.Now(), min(bytes, c.limiter.Burst())).Delay()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.handshake.end()
	c.mu.Lock()
	c.closed = true
	c.slot.release()
	c.mu.Unlock()
	return c.Conn.Close()
}

// acquire replaces the connection's slot with one in q. It returns false if there is no free
// slot.
func (c *conn) acquire(q *quota, peer string) bool {
	p := q.acquire(peer, c.Conn)
	if p == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slot.release()
	c.slot, c.memory = p, p.memory
	if c.closed {
		p.release()
	}
	return !c.closed
}

// handshakeDone ends the limits for the handshake.
func (c *conn) handshakeDone() {
	c.handshake.end()
	c.authenticated.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slot.release()
}

// sourceOf returns the key by which callers are counted: the IPv4 address, or the /64 network of
// an IPv6 address, because a single machine often has a whole /64.
func sourceOf(a net.Addr) string {
	addr, err := netip.ParseAddrPort(a.String())
	if err != nil {
		host, _, err := net.SplitHostPort(a.String())
		if err != nil {
			return a.String()
		}
		return host
	}
	ip := addr.Addr().Unmap()
	if ip.Is4() {
		return ip.String()
	}
	return netip.PrefixFrom(ip.WithZone(""), 64).Masked().String()
}

// listener accepts connections and limits the number of handshakes.
type listener struct {
	net.Listener
	handshakes *quota
	turns      *turns
	log        *slog.Logger
	warn       rate.Sometimes
}

func newListener(l net.Listener, log *slog.Logger) *listener {
	return &listener{
		Listener: l, log: log, warn: rate.Sometimes{Interval: time.Minute}, turns: newTurns(),
		handshakes: &quota{perPeer: maxHandshakesPerSource, total: maxHandshakes, grace: handshakeGrace},
	}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: raw, source: sourceOf(raw.RemoteAddr()), handshake: turn{of: l.turns}}
		c.bytesLeft.Store(maxHandshakeBytes)
		if c.acquire(l.handshakes, c.source) {
			return c, nil
		}
		l.warn.Do(func() { l.log.Warn("connection refused: too many handshakes", "address", c.source) })
		raw.Close()
	}
}

// connOf returns the connection below TLS.
func connOf(c *tls.Conn) *conn {
	return c.NetConn().(*conn) //nolint:forcetypeassert // listener only accepts this type
}

// certIdentity returns the identity in the caller's certificate, which the handshake has
// verified. It is empty if there is none.
func certIdentity(c *tls.Conn) certs.Identity {
	chain := c.ConnectionState().PeerCertificates
	if len(chain) == 0 {
		return certs.Identity{}
	}
	id, _ := certs.IdentityOf(chain[0]) // valid, because the handshake has succeeded
	return id
}

type connKey struct{}

// withConn returns the base context for the requests on a connection.
func withConn(ctx context.Context, c net.Conn) context.Context {
	tc, ok := c.(*tls.Conn)
	if !ok {
		return ctx
	}
	return context.WithValue(ctx, connKey{}, connOf(tc))
}

// Source returns the address of a request's caller, or the /64 network of an IPv6 address. It is
// empty if the request did not come through a Server.
func Source(ctx context.Context) string {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c.source
	}
	return ""
}

// RemoteAddr returns the address that a request came from, or the zero value if it is unknown.
func RemoteAddr(ctx context.Context) netip.Addr {
	c, ok := ctx.Value(connKey{}).(*conn)
	if !ok {
		return netip.Addr{}
	}
	addr, _ := netip.ParseAddrPort(c.RemoteAddr().String())
	return addr.Addr().Unmap()
}
