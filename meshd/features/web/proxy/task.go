package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/h2"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/proxy/coalesce"
	"github.com/meshd/meshd/meshd/features/web/proxy/pulse"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing/route"
)

const (
	// dialTime is the timeout for connecting to a task. It is short because tasks are in the same cluster.
	dialTime = 3 * time.Second
	// settleTime is how long a state change waits for responses from draining tasks. After that, a task is assumed to have read
	// its requests.
	settleTime = 500 * time.Millisecond
	// suspectTime is how long other tasks are preferred after a task has failed to respond.
	suspectTime = 2 * time.Second
	// unresponsiveTime is the same for a task that is frozen, since each call that tries it again is lost.
	unresponsiveTime = 30 * time.Second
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
	created time.Time
	name    string           // of the task
	cookie  string           // its sticky cookie value
	shared  *backend         // the one in the view; it differs if this one only has the connections of a caller
	client  *upstream.Client // for HTTP/1.1, which alone has upgrades
	streams *h2.Transport    // nil if the protocol rules out HTTP/2
	connect func(context.Context, net.Dialer) (net.Conn, error)

	// A request increments awaitingHeader before it checks closed, so every request admitted before closed was set is counted.
	closed         atomic.Bool
	gone           chan struct{} // closed along with closed
	awaitingHeader atomic.Int64  // requests that are waiting for a response header

	active   atomic.Int64 // requests in flight
	answered atomic.Int64 // the Unix time in nanoseconds at which the last response ended
	suspect  atomic.Int64 // the Unix time in nanoseconds until which other tasks are preferred
	failing  atomic.Int64 // the Unix time in nanoseconds of the first failure since the last response, or zero
	silent   atomic.Int64 // the Unix time in nanoseconds until which it counts as frozen
	listens  atomic.Bool  // whether it has accepted a connection, and refused none since

	distant atomic.Bool   // see routing.Task
	share   atomic.Uint32 // the weight of the task
	record  ejection      // of calls

	grpc         atomic.Bool           // whether streams has carried gRPC
	onlyHTTP1    atomic.Bool           // whether a TLS handshake has shown that
	handshakeErr atomic.Pointer[error] // of the last TLS handshake, or nil
}

func newBackend(d backendKey, name string) *backend {
	b := &backend{backendKey: d, created: time.Now(), name: name, cookie: cookieOf(d.task), gone: make(chan struct{})}
	b.shared = b
	b.connect = func(ctx context.Context, via net.Dialer) (net.Conn, error) {
		return via.DialContext(ctx, "tcp", d.addr.String())
	}
	b.client = &upstream.Client{Timeout: d.timeout, Dial: b.dial}
	switch d.protocol {
	case route.H2C:
		b.streams = b.newTransport(coalesce.Dial(b.dial))
	case route.HTTPS:
		b.client.Dial, b.streams = b.dialTLS("http/1.1"), b.newTransport(b.dialTLS("h2", "http/1.1"))
	case route.Proxy:
		b.client.End() // a PROXY header describes only one client
	}
	return b
}

// newTransport returns a client for HTTP/2 whose connections package pulse watches.
func (b *backend) newTransport(dial coalesce.Dialer) *h2.Transport {
	return h2.NewTransport(&http.Transport{
		IdleConnTimeout:        upstream.ReuseTime,
		DisableCompression:     true, // pass on the client's Accept-Encoding unchanged
		MaxResponseHeaderBytes: upstream.MaxResponseHeader,
		ResponseHeaderTimeout:  b.timeout,
	}, func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		watched := pulse.Watch(conn, &b.grpc, b.shared.noteSilence)
		if secure, ok := conn.(*tls.Conn); ok {
			return wrappedTLS{watched, secure}, nil
		}
		return watched, nil
	})
}

// wrappedTLS is a wrapper around a TLS connection that still shows net/http the negotiated protocol.
type wrappedTLS struct {
	net.Conn
	secure *tls.Conn
}

// ConnectionState returns the state of the TLS connection.
func (c wrappedTLS) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }

// triesHTTP2 reports whether requests go to streams first.
func (b *backend) triesHTTP2() bool { return b.streams != nil && !b.onlyHTTP1.Load() }

func (b *backend) scheme() string {
	if b.protocol == route.HTTPS {
		return "https"
	}
	return "http"
}

// errDial matches errors that occur before a request is sent, after which any request can be retried on another task.
var errDial = errors.New("cannot connect to the task")

func (b *backend) dial(ctx context.Context) (net.Conn, error) {
	conn, err := b.connect(ctx, net.Dialer{Timeout: dialTime})
	if b.shared.noteDial(err); err != nil {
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

// close ends the admission of requests.
func (b *backend) close() {
	if !b.closed.Swap(true) {
		close(b.gone)
	}
}

func (b *backend) closeIdle() {
	if b.client.End(); b.streams != nil {
		b.streams.CloseIdleConnections()
	}
}

// noteSilence is called while the task does not answer on a connection with HTTP/2, and once when it does again.
func (b *backend) noteSilence(silent bool) {
	if silent {
		until := time.Now().Add(unresponsiveTime).UnixNano()
		b.silent.Store(until)
		b.suspect.Store(until)
	} else if b.silent.Swap(0) != 0 {
		b.suspect.Store(0)
	}
}

// frozen reports whether the task has stopped answering, although its kernel does.
func (b *backend) frozen() bool { return b.silent.Load() > time.Now().UnixNano() }

// markFailed records a failure. If the task is blamed, requests prefer other backends for suspectTime.
func (b *backend) markFailed(blamed bool) {
	now := time.Now()
	if blamed {
		b.suspect.Store(now.Add(suspectTime).UnixNano())
	}
	b.failing.CompareAndSwap(0, now.UnixNano())
}

// ask sends a request of the proxy itself, which has no body.
func (b *backend) ask(r *http.Request) (*http.Response, error) {
	if b.triesHTTP2() {
		out := new(*r)
		out.URL = new(*r.URL)
		out.URL.Scheme, out.URL.Host = b.scheme(), anyTask
		if res, err := b.streams.RoundTrip(out); !errors.Is(err, errOnlyHTTP1) {
			return res, err
		}
	}
	m, err := upstream.Serialize(r)
	if err != nil {
		return nil, err
	}
	return b.client.RoundTrip(r, m)
}
