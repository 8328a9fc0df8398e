package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/quic-go/quic-go"
	"golang.org/x/sys/unix"
)

// clients counts connections and requests, and enforces per-client limits.
type clients struct {
	requests   atomic.Int64
	handshakes atomic.Int64 // incomplete HTTP/3 handshakes

	mu      sync.Mutex
	all     int                // connections
	open    map[netip.Addr]int // connections by address or network
	streams map[netip.Addr]int // requests in flight over HTTP/2 and HTTP/3
}

func newClients() *clients {
	return &clients{open: map[netip.Addr]int{}, streams: map[netip.Addr]int{}}
}

// track implements http.Server.ConnState. It closes new connections from a client that has too many. An upgraded connection, such
// as a WebSocket, counts until its request ends.
func (c *clients) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if !c.connect(clientOf(conn)) {
			conn.Close()
		}
	case http.StateClosed:
		c.disconnect(clientOf(conn))
	default:
	}
}

// clientOf returns the address that a connection is counted against. It returns the zero Addr for trusted proxies, whose
// connections carry many clients.
func clientOf(conn net.Conn) netip.Addr {
	if isTrustedProxy(conn) {
		return netip.Addr{}
	}
	return address(conn.RemoteAddr())
}

var errConnections = errors.New("too many connections")

// handshakeDone is the context key of a function to call when the handshake of an HTTP/3 connection is complete.
type handshakeDone struct{}

// trackQUIC implements quic.Transport.ConnContext. It is the HTTP/3 counterpart of track.
func (c *clients) trackQUIC(ctx context.Context, from *quic.ClientInfo) (context.Context, error) {
	client := address(from.RemoteAddr)
	if !c.connect(client) {
		c.disconnect(client)
		return nil, errConnections
	}
	c.handshakes.Add(1)
	complete := sync.OnceFunc(func() { c.handshakes.Add(-1) })
	context.AfterFunc(ctx, func() {
		complete()
		c.disconnect(client)
	})
	return context.WithValue(ctx, handshakeDone{}, complete), nil
}

// accept implements http3.Server.ConnContext, which is called when the handshake is complete.
func (*clients) accept(ctx context.Context, _ *quic.Conn) context.Context {
	ctx.Value(handshakeDone{}).(func())()
	return ctx
}

// verifyAddress implements quic.Transport.VerifySourceAddress. It reports whether new HTTP/3 clients must validate their address.
// Validation costs a round trip, but source addresses can be spoofed, and a connection holds about 100 KB until its handshake
// times out after 10 seconds.
func (c *clients) verifyAddress(net.Addr) bool { return c.handshakes.Load() >= maxHandshakes }

// connect counts a connection and reports whether the client is within its limit. The caller must call disconnect either way.
func (c *clients) connect(client netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all++
	return count(c.open, client, 1) <= limitFor(client, maxConnections)
}

func (c *clients) disconnect(client netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all--
	count(c.open, client, -1)
}

// begin counts an HTTP/2 or HTTP/3 request and reports whether the client is within its limit. The caller must call end either way.
func (c *clients) begin(client netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return count(c.streams, client, 1) <= limitFor(client, maxRequests)
}

func (c *clients) end(client netip.Addr) {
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

// idle reports whether there is neither a connection nor a request.
func (c *clients) idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all == 0 && c.requests.Load() == 0
}
