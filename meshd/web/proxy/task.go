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

	"github.com/meshd/meshd/meshd/web/route"
)

const (
	// dialTime is how long a connection to a task may take. The tasks are in the same cluster.
	dialTime = 3 * time.Second
	// reuseTime is how long a connection to a task may be idle. Application servers close idle connections after a few seconds, some
	// after two, and a request that crosses such a close is lost unless it may be sent twice.
	reuseTime = 1500 * time.Millisecond
	// maxIdle is how many idle connections to a task are kept.
	maxIdle = 512
	// settleTime is how long a new state waits for the answers of tasks that drain. After that, a task has certainly read its requests.
	settleTime = 500 * time.Millisecond
	// suspectTime is how long other tasks are preferred after one did not answer.
	suspectTime = 2 * time.Second
)

// backendKey identifies a backend. A task has one for each port that routes lead to.
type backendKey struct {
	task     string
	addr     netip.AddrPort
	protocol string
	timeout  time.Duration // until an answer begins
}

// backend is a port of a task. It stays the same as long as the task does, whatever else changes.
type backend struct {
	backendKey
	name      string // of the task
	cookie    string // identifies it in the cookies of sticky sessions
	transport *http.Transport
	client    *client // for messages, or nil

	// A request first counts itself in unanswered and then looks at closed, so none can come after closed is set unless it is counted.
	closed     atomic.Bool
	unanswered atomic.Int64 // requests of whose answer there is nothing yet

	active  atomic.Int64 // requests that are not yet answered completely
	suspect atomic.Int64 // the Unix time in nanoseconds until which other tasks are preferred
	failing atomic.Int64 // the Unix time in nanoseconds of the first failure since the last answer, or zero
}

func newBackend(d backendKey, name string) *backend {
	b := &backend{backendKey: d, name: name, cookie: cookieOf(d.task)}
	b.transport = &http.Transport{
		DialContext:            b.dial,
		MaxIdleConnsPerHost:    maxIdle,
		IdleConnTimeout:        reuseTime,
		DisableCompression:     true, // clients say themselves what they accept
		ExpectContinueTimeout:  time.Second,
		MaxResponseHeaderBytes: maxAnswerHeader,
		ResponseHeaderTimeout:  d.timeout,
	}
	switch d.protocol {
	case route.H2C:
		b.transport.Protocols = new(http.Protocols)
		b.transport.Protocols.SetUnencryptedHTTP2(true)
	case route.Proxy:
		b.transport.DisableKeepAlives = true // a connection has one client
	default:
		b.client = &client{timeout: d.timeout, dial: func(ctx context.Context) (net.Conn, error) { return b.dial(ctx, "", "") }}
	}
	return b
}

// errDial matches errors that occurred before a request was sent, so that any request may be sent to another task.
var errDial = errors.New("cannot connect to the task")

func (b *backend) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTime}).DialContext(ctx, "tcp", b.addr.String())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	if b.protocol == route.Proxy {
		if err := announce(ctx, conn); err != nil {
			conn.Close()
			return nil, fmt.Errorf("%w: %w", errDial, err)
		}
	}
	return conn, nil
}

// enter reports whether the task still takes requests. If so, the caller must call send.
func (b *backend) enter() bool {
	b.unanswered.Add(1)
	if b.closed.Load() {
		b.unanswered.Add(-1)
		return false
	}
	return true
}

// settle waits until a closed backend has certainly got its last request, and closes its idle connections. What was written to a
// connection may still lie in a queue of the task, which would close the connection with it when it is asked to end.
func (b *backend) settle(ctx context.Context) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for b.unanswered.Load() > 0 && ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	b.transport.CloseIdleConnections()
	if b.client != nil {
		b.client.end()
	}
}

// doubt makes requests prefer other tasks for a moment.
func (b *backend) doubt() {
	now := time.Now()
	b.suspect.Store(now.Add(suspectTime).UnixNano())
	b.failing.CompareAndSwap(0, now.UnixNano())
}

// send sends a request that enter has admitted, in the form of m unless that is nil. After an answer, the caller takes it off active when the
// client has all of it.
func (b *backend) send(r *http.Request, m *message) (*http.Response, error) {
	b.active.Add(1)
	var res *http.Response
	var err error
	if m != nil {
		res, err = b.client.roundTrip(r, m)
	} else {
		res, err = b.transport.RoundTrip(r)
	}
	b.unanswered.Add(-1)
	if err != nil {
		b.active.Add(-1)
		return nil, err
	}
	if b.failing.Load() != 0 {
		b.failing.Store(0)
	}
	return res, nil
}
