package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/meshd/web/coalesce"
	"github.com/meshd/meshd/meshd/web/proxy/eject"
	"github.com/meshd/meshd/meshd/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/web/route"
)

const (
	// dialTime is the timeout for connecting to a task. It is short because tasks are in the same cluster.
	dialTime = 3 * time.Second
	// settleTime is how long a state change waits for responses from draining tasks. After that, a task is assumed to have read
	// its requests.
	settleTime = 500 * time.Millisecond
	// suspectTime is how long other tasks are preferred after a task has failed to respond.
	suspectTime = 2 * time.Second
)

// backendKey identifies a backend. A task has one backend for each routed port.
type backendKey struct {
	task     string
	addr     netip.AddrPort
	protocol string
	timeout  time.Duration // response header timeout
	trust    taskTrust
}

// backend is a port of a task. It is reused across states for as long as its key is unchanged.
type backend struct {
	backendKey
	created   time.Time
	name      string // of the task
	cookie    string // its sticky cookie value
	transport *http.Transport
	upgrades  *http.Transport  // for WebSockets and other upgrades, which exist only in HTTP/1.1
	client    *upstream.Client // for the fast path, or nil
	connect   func(context.Context, net.Dialer) (net.Conn, error)

	// A request increments awaitingHeader before it checks closed, so every request admitted before closed was set is counted.
	closed         atomic.Bool
	awaitingHeader atomic.Int64 // requests that are waiting for a response header

	active  atomic.Int64 // requests in flight
	suspect atomic.Int64 // the Unix time in nanoseconds until which other tasks are preferred
	failing atomic.Int64 // the Unix time in nanoseconds of the first failure since the last response, or zero

	distant atomic.Bool   // see web.Task
	share   atomic.Uint32 // the weight of the task
	record  eject.Record  // of calls

	handshakeErr atomic.Pointer[error] // of the last TLS handshake, or nil
}

func newBackend(d backendKey, name string) *backend {
	b := &backend{backendKey: d, created: time.Now(), name: name, cookie: cookieOf(d.task)}
	b.connect = func(ctx context.Context, via net.Dialer) (net.Conn, error) {
		return via.DialContext(ctx, "tcp", d.addr.String())
	}
	b.transport = &http.Transport{
		DialContext:            b.dial,
		MaxIdleConnsPerHost:    upstream.MaxIdle,
		IdleConnTimeout:        upstream.ReuseTime,
		DisableCompression:     true, // pass on the client's Accept-Encoding unchanged
		ExpectContinueTimeout:  time.Second,
		MaxResponseHeaderBytes: upstream.MaxResponseHeader,
		ResponseHeaderTimeout:  d.timeout,
	}
	b.upgrades = b.transport
	switch d.protocol {
	case route.H2C:
		b.transport = b.upgrades.Clone()
		b.transport.Protocols = new(http.Protocols)
		b.transport.Protocols.SetUnencryptedHTTP2(true)
		b.transport.DialContext = coalesce.Dial(b.dial)
		useHTTP2(b.transport)
	case route.HTTPS:
		b.transport = b.upgrades.Clone()
		b.transport.DialTLSContext, b.transport.ForceAttemptHTTP2 = b.dialTLS("h2", "http/1.1"), true
		b.upgrades.DialTLSContext = b.dialTLS("http/1.1")
		useHTTP2(b.transport)
	case route.Proxy:
		b.transport.DisableKeepAlives = true // a PROXY header describes only one client
	default:
		b.client = &upstream.Client{Timeout: d.timeout, Dial: func(ctx context.Context) (net.Conn, error) { return b.dial(ctx, "", "") }}
	}
	return b
}

// useHTTP2 replaces the HTTP/2 client of Go 1.26, which repeats any request that a task resets with PROTOCOL_ERROR.
func useHTTP2(t *http.Transport) {
	_ = http2.ConfigureTransport(t) //nolint:staticcheck // see above; it fails only if it is called twice
}

// errDial matches errors that occur before a request is sent, after which any request can be retried on another task.
var errDial = errors.New("cannot connect to the task")

func (b *backend) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := b.connect(ctx, net.Dialer{Timeout: dialTime})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	if b.protocol == route.Proxy {
		if err := sendProxyHeader(ctx, conn); err != nil {
			conn.Close()
			return nil, fmt.Errorf("%w: %w", errDial, err)
		}
	}
	return conn, nil
}

// enter admits a request unless the backend is closed. If it returns true, the caller must call send.
func (b *backend) enter() bool {
	b.awaitingHeader.Add(1)
	if b.closed.Load() {
		b.awaitingHeader.Add(-1)
		return false
	}
	return true
}

// settle waits until a closed backend has started to respond to all its requests, or until ctx is done, and then closes its idle
// connections. A request that was only written may still be in the task's socket queue, and would be lost when the task is
// stopped.
func (b *backend) settle(ctx context.Context) {
	for b.awaitingHeader.Load() > 0 && tick.Sleep(ctx, time.Millisecond) {
	}
	b.closeIdle()
}

func (b *backend) closeIdle() {
	b.transport.CloseIdleConnections()
	b.upgrades.CloseIdleConnections()
	if b.client != nil {
		b.client.End()
	}
}

// markFailed records a failure. If the task is blamed, requests prefer other backends for suspectTime.
func (b *backend) markFailed(blamed bool) {
	now := time.Now()
	if blamed {
		b.suspect.Store(now.Add(suspectTime).UnixNano())
	}
	b.failing.CompareAndSwap(0, now.UnixNano())
}

// send sends a request that enter has admitted, on a connection of pool. It uses the fast path if m is not nil. On success, the caller must decrement
// active when the response is complete.
func (b *backend) send(pool *backend, r *http.Request, m *upstream.Message) (*http.Response, error) {
	b.active.Add(1)
	var res *http.Response
	var err error
	if m != nil {
		res, err = pool.client.RoundTrip(r, m)
	} else {
		res, err = pool.roundTrip(r)
	}
	b.awaitingHeader.Add(-1)
	if err != nil {
		b.active.Add(-1)
		return nil, err
	}
	if b.failing.Load() != 0 {
		b.failing.Store(0)
	}
	return res, nil
}

// roundTrip sends a request with net/http, in the task's protocol.
func (b *backend) roundTrip(r *http.Request) (*http.Response, error) {
	if b.protocol == route.HTTPS {
		r = new(*r)
		r.URL = new(*r.URL)
		r.URL.Scheme = "https"
	}
	if len(r.Header["Upgrade"]) > 0 {
		return b.upgrades.RoundTrip(r)
	}
	return b.transport.RoundTrip(r)
}
