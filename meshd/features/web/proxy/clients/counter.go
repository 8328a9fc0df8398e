// Package clients limits the connections, the requests in flight and the rate of requests of each client of the HTTP proxy.
package clients

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/pires/go-proxyproto"
	"github.com/quic-go/quic-go"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/overlimit"
)

const (
	// One address may always have minConnections connections, and minRequests concurrent HTTP/2 and HTTP/3 requests. See limitFor.
	minConnections, minRequests = 1000, 5000
	// requestMemory is how much memory a request uses in the proxy, in bytes.
	requestMemory = 40 << 10
	// MaxHandshakes is the number of pending HTTP/3 handshakes from which new clients must validate their address.
	MaxHandshakes = 250
)

// Counter counts connections and requests, and enforces per-client limits.
type Counter struct {
	Requests   atomic.Int64 // in flight; the handler counts them
	handshakes atomic.Int64 // incomplete HTTP/3 handshakes
	// public and private are the numbers of connections and of requests that the machine can afford for one such address.
	public, private int
	limits          *overlimit.Counter

	mu      sync.Mutex
	all     int                // connections
	open    map[netip.Addr]int // connections by address or network
	streams map[netip.Addr]int // requests in flight over HTTP/2 and HTTP/3
}

// NewCounter returns a Counter without connections. It adds its refusals to limits.
func NewCounter(limits *overlimit.Counter) *Counter {
	c := &Counter{limits: limits, open: map[netip.Addr]int{}, streams: map[netip.Addr]int{}}
	var machine unix.Sysinfo_t
	var files unix.Rlimit
	if unix.Sysinfo(&machine) == nil && unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		c.public, c.private = affordable(machine.Totalram*uint64(machine.Unit), files.Cur)
	}
	return c
}

// affordable returns the shares of one address, for the machine's memory in bytes and the proxy's limit of open files.
//
// A private address belongs to another proxy or to a container, and may use a quarter of the memory. A public one may be an office or a
// mobile carrier, but also an attacker. It gets an eighth of the memory, and leaves half of the files to others.
func affordable(memory, files uint64) (public, private int) {
	return int(min(memory/8/requestMemory, files/2)), int(memory / 4 / requestMemory)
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
	complete := sync.OnceFunc(func() {
		c.handshakes.Add(-1)
		if cause, ok := errors.AsType[net.Error](context.Cause(ctx)); ok && cause.Timeout() {
			c.limits.Add(overlimit.Event{Limit: overlimit.HTTPHeaderTime, Client: client})
		}
	})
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
	return c.admit(overlimit.HTTPConnections, client, count(c.open, client, 1), minConnections)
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
	return c.admit(overlimit.HTTPRequests, client, count(c.streams, client, 1), minRequests)
}

// admit reports whether a client may have n connections or requests. It counts a refusal under the name of the limit.
func (c *Counter) admit(name string, client netip.Addr, n, least int) bool {
	limit := c.limitFor(client, least)
	if n > limit {
		c.limits.Add(overlimit.Event{Limit: name, Value: limit, Client: client})
	}
	return n <= limit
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

// limitFor returns the limit on connections or requests for an address.
func (c *Counter) limitFor(client netip.Addr, least int) int {
	switch {
	case !client.IsValid(), client.IsLoopback():
		return math.MaxInt
	case client.IsPrivate(), client.IsLinkLocalUnicast():
		return max(least, c.private)
	default:
		return max(least, c.public)
	}
}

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
