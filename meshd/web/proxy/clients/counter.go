// Package clients limits the connections, the requests in flight and the rate of requests of each client of the HTTP proxy.
//
// This package is internal to meshd. Other modules should not import it.
package clients

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/pires/go-proxyproto"
	"github.com/quic-go/quic-go"
	"golang.org/x/sys/unix"
)

const (
	// maxConnections limits the connections of one public address, and maxRequests its concurrent HTTP/2 and HTTP/3 requests. See
	// limitFor for private addresses.
	maxConnections, maxRequests = 1000, 5000
	// requestMemory is how much memory a request uses in the proxy, in bytes.
	requestMemory = 40 << 10
	// MaxHandshakes is the number of pending HTTP/3 handshakes from which new clients must validate their address.
	MaxHandshakes = 250
)

// Counter counts connections and requests, and enforces per-client limits.
type Counter struct {
	Requests   atomic.Int64 // in flight; the handler counts them
	handshakes atomic.Int64 // incomplete HTTP/3 handshakes

	mu      sync.Mutex
	all     int                // connections
	open    map[netip.Addr]int // connections by address or network
	streams map[netip.Addr]int // requests in flight over HTTP/2 and HTTP/3
}

// NewCounter returns a Counter without connections.
func NewCounter() *Counter {
	return &Counter{open: map[netip.Addr]int{}, streams: map[netip.Addr]int{}}
}

// Track implements http.Server.ConnState. It closes new connections from a client that has too many.
func (c *Counter) Track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if !c.connect(Of(conn)) {
			conn.Close()
		}
	case http.StateClosed:
		c.Disconnect(Of(conn))
	default:
	}
}

// Of returns the address that a connection is counted against. It returns the zero Addr for trusted proxies, whose
// connections carry many clients.
func Of(conn net.Conn) netip.Addr {
	if isTrustedProxy(conn) {
		return netip.Addr{}
	}
	return Address(conn.RemoteAddr())
}

var errConnections = errors.New("too many connections")

// handshakeDone is the context key of a function to call when the handshake of an HTTP/3 connection is complete.
type handshakeDone struct{}

// TrackQUIC implements quic.Transport.ConnContext. It is the HTTP/3 counterpart of Track.
func (c *Counter) TrackQUIC(ctx context.Context, from *quic.ClientInfo) (context.Context, error) {
	client := Address(from.RemoteAddr)
	if !c.connect(client) {
		c.Disconnect(client)
		return nil, errConnections
	}
	c.handshakes.Add(1)
	complete := sync.OnceFunc(func() { c.handshakes.Add(-1) })
	context.AfterFunc(ctx, func() {
		complete()
		c.Disconnect(client)
	})
	return context.WithValue(ctx, handshakeDone{}, complete), nil
}

// Accept implements http3.Server.ConnContext, which is called when the handshake is complete.
func (*Counter) Accept(ctx context.Context, _ *quic.Conn) context.Context {
	ctx.Value(handshakeDone{}).(func())()
	return ctx
}

// VerifyAddress implements quic.Transport.VerifySourceAddress. It reports whether new HTTP/3 clients must validate their address.
// Validation costs a round trip, but source addresses can be spoofed, and a connection holds about 100 KB until its handshake
// times out after 10 seconds.
func (c *Counter) VerifyAddress(net.Addr) bool { return c.handshakes.Load() >= MaxHandshakes }

// connect counts a connection and reports whether the client is within its limit. The caller must call Disconnect either way.
func (c *Counter) connect(client netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all++
	return count(c.open, client, 1) <= limitFor(client, maxConnections)
}

// Disconnect ends the count of a connection.
func (c *Counter) Disconnect(client netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all--
	count(c.open, client, -1)
}

// Begin counts an HTTP/2 or HTTP/3 request and reports whether the client is within its limit. The caller must call End either way.
func (c *Counter) Begin(client netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return count(c.streams, client, 1) <= limitFor(client, maxRequests)
}

// End ends the count of a request.
func (c *Counter) End(client netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count(c.streams, client, -1)
}

// count adds n to a client's counter and returns the new value.
func count(by map[netip.Addr]int, client netip.Addr, n int) int {
	key := network(client)
	now := by[key] + n
	if by[key] = now; now == 0 {
		delete(by, key)
	}
	return now
}

// limitFor returns the limit on connections or requests for an address. Private addresses belong to other proxies and to containers,
// so they may use up to a quarter of the machine's memory.
func limitFor(client netip.Addr, public int) int {
	switch {
	case !client.IsValid(), client.IsLoopback():
		return int(^uint(0) >> 1)
	case client.IsPrivate(), client.IsLinkLocalUnicast():
		return max(public, maxPrivate())
	default:
		return public
	}
}

var maxPrivate = sync.OnceValue(func() int {
	var machine unix.Sysinfo_t
	if unix.Sysinfo(&machine) != nil {
		return 0
	}
	const share = 4
	return int(machine.Totalram * uint64(machine.Unit) / share / requestMemory)
})

// Connections returns the number of open connections.
func (c *Counter) Connections() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all
}

// Address returns the IP address of a network address, without a zone.
func Address(a net.Addr) netip.Addr { return ParsePort(a.String()).Addr() }

// ParsePort parses an address and port, and removes the zone. The result is invalid if text cannot be parsed.
func ParsePort(text string) netip.AddrPort {
	a, _ := netip.ParseAddrPort(text)
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// isTrustedProxy reports whether a connection comes from a trusted proxy. RemoteAddr of such a connection blocks until the header arrives.
func isTrustedProxy(conn net.Conn) bool {
	for {
		switch c := conn.(type) {
		case *proxyproto.Conn:
			return true
		case interface{ NetConn() net.Conn }: // with TLS, for example
			conn = c.NetConn()
		default:
			return false
		}
	}
}

// Idle reports whether there is neither a connection nor a request.
func (c *Counter) Idle() bool { return c.Connections() == 0 && c.Requests.Load() == 0 }
