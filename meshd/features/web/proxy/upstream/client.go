// Package upstream is the HTTP/1.1 client of the proxy. A [Client] pools the connections to one port of a task.
//
// It replaces http.Transport, which rewrites header names, and gives a request whichever connection is idle. http.Transport also passes
// each request and response through two goroutines per connection. Without them, a small response takes 56 µs of CPU time instead of 96.
package upstream

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

const (
	// ReuseTime is how long a connection to a task may be idle. Application servers close idle connections after a few seconds,
	// some after two, and a request that races with the close is lost unless it can be retried.
	ReuseTime = 1500 * time.Millisecond
	// MaxIdle is how many idle connections to a task are kept.
	MaxIdle = 512
	// MaxResponseHeader is the maximum size of a task's response headers.
	MaxResponseHeader = 256 << 10
)

// Client has the connections to one port of a task.
//
// A task may close an idle connection at any moment, and nobody can tell whether it has run a request that crossed the close. So a request
// that must not be repeated takes no greater risk than without the proxy: it gets the connection that its own client has used last, or a
// new one.
type Client struct {
	Dial    func(context.Context) (net.Conn, error)
	Timeout time.Duration // response header timeout, or zero for none

	mu    sync.Mutex
	idle  []*clientConn // most recently used last
	ended bool          // if set, connections are no longer pooled
}

// Message is a serialized request to a task.
type Message struct {
	Text   []byte
	Upload *Upload // nil if Text includes the body
	// Upgrade is whether the request asks for another protocol. The body of a response with status 101 is a *Tunnel.
	Upgrade bool
	// From is the client's connection, or nil if it cannot be closed to report a stale connection, as with HTTP/2.
	From *http1.Peer
	// Early is called for each 1xx response. It may be nil.
	Early func(status int, h http.Header, head http1.Head)
	// Response is set to the head of the final response.
	Response http1.Head
}

// Serialize returns the message for a request of the proxy itself, which has no body.
func Serialize(r *http.Request) (*Message, error) {
	var text bytes.Buffer
	err := r.Write(&text)
	return &Message{Text: text.Bytes()}, err
}

// ErrStale means that a task has closed a connection that had been idle, instead of responding.
var ErrStale = errors.New("the task has closed a kept connection")

// errClosed means that the task closed the connection without responding.
var errClosed = errors.New("the task has closed the connection")

// RoundTrip sends a request and returns once the response header has arrived. If a connection is stale, a repeatable request gets a new
// one. It does not try the other idle ones, since the request itself may be what breaks them.
func (c *Client) RoundTrip(r *http.Request, m *Message) (*http.Response, error) {
	if conn := c.reuse(m.From, Repeatable(r)); conn != nil {
		res, err := c.try(conn, r, m)
		switch {
		case !errors.Is(err, errClosed):
			return res, err
		case Repeatable(r):
		case m.From.HalfClosed(): // the task may have taken that for leaving
			return nil, err
		default:
			return nil, ErrStale
		}
	}
	raw, err := c.Dial(r.Context())
	if err != nil {
		return nil, err
	}
	return c.try(newClientConn(raw), r, m)
}

// SafeMethod reports whether requests with a method have no side effects.
func SafeMethod(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// Repeatable reports whether a request may be sent again although a task may have run it.
func Repeatable(r *http.Request) bool { return r.ContentLength == 0 && SafeMethod(r.Method) }

// reuse returns an idle connection, or nil.
func (c *Client) reuse(from *http1.Peer, repeatable bool) *clientConn {
	for {
		conn, own := c.take(from, repeatable)
		if conn == nil || time.Since(conn.free) < ReuseTime && (repeatable || own && conn.open()) {
			return conn
		}
		if conn.hangUp(); !repeatable {
			return nil
		}
	}
}

// take removes the client's own connection from the pool, or else another one. For a request that is not repeatable, that is one whose
// client has gone. It makes room for the new connection, so that clients with a single request do not fill the pool.
func (c *Client) take(from *http1.Peer, repeatable bool) (conn *clientConn, own bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := -1
	if from != nil {
		i = slices.IndexFunc(c.idle, func(conn *clientConn) bool { return conn.from == from })
	}
	if own = i >= 0; !own && repeatable {
		i = len(c.idle) - 1
	} else if !own {
		i = slices.IndexFunc(c.idle, func(conn *clientConn) bool { return conn.from.Closed() })
	}
	if i < 0 {
		return nil, false
	}
	conn = c.idle[i]
	c.idle = slices.Delete(c.idle, i, i+1)
	return conn, own
}

// put returns a connection to the idle pool.
func (c *Client) put(conn *clientConn) {
	conn.free = time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || len(c.idle) >= MaxIdle || conn.r.Buffered() > 0 { // buffered data is unsolicited
		conn.hangUp()
		return
	}
	c.idle = append(c.idle, conn)
}

// Clean closes connections that have been idle for too long.
func (c *Client) Clean() {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := 0
	for old < len(c.idle) && time.Since(c.idle[old].free) > ReuseTime {
		c.idle[old].hangUp()
		old++
	}
	c.idle = slices.Delete(c.idle, 0, old)
}

// End closes all idle connections. Connections in use are closed when their request completes.
func (c *Client) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle {
		conn.hangUp()
	}
	c.idle, c.ended = nil, true
}

// try sends a request on conn. The connection returns to the pool when the response body has been read.
func (c *Client) try(conn *clientConn, r *http.Request, m *Message) (*http.Response, error) {
	conn.begin(r.Context(), c.Timeout, m)
	res, err := conn.exchange(r, m)
	if err != nil {
		if conn.end(); r.Context().Err() != nil {
			err = context.Cause(r.Context())
		}
		conn.Close()
		return nil, m.Upload.explain(err)
	}
	c.attachBody(conn, res, m)
	return res, nil
}

func (c *Client) attachBody(conn *clientConn, res *http.Response, m *Message) {
	if res.StatusCode == http.StatusSwitchingProtocols {
		conn.end()
		res.Body = &Tunnel{conn}
		return
	}
	b := Body{client: c, conn: conn, response: res, length: res.ContentLength, upload: m.Upload, keep: !res.Close}
	if res.Body == http.NoBody {
		b.length = 0
	}
	if m.Upload != nil || b.length < 0 || b.length > int64(conn.r.Buffered()) {
		b.Stream = http1.NewStream(conn.r, b.length, b.length < 0 && len(res.TransferEncoding) > 0)
		res.Body = new(b)
		return
	}
	if b.length > 0 {
		res.Body = http1.TakeBody(conn.r, b.length)
	}
	b.end(true)
}
