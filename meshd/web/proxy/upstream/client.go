// Package upstream sends fully buffered requests to a task over HTTP/1.1. http.Transport passes each request and response through two
// goroutines per connection; without them, a small response takes 56 µs of CPU time instead of 96. The proxy uses http.Transport
// for all other requests.
//
// This package is internal to meshd. Other modules should not import it.
package upstream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/web/http1"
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
type Client struct {
	Dial    func(context.Context) (net.Conn, error)
	Timeout time.Duration // response header timeout, or zero for none

	mu    sync.Mutex
	idle  []*clientConn // most recently used last
	ended bool          // if set, connections are no longer pooled
}

// Message is a serialized request to a task, including its body.
type Message struct {
	Text  []byte
	Early func(status int, h http.Header) // called for each 1xx response
}

// errStale means that the task closed the connection without responding, typically because it had been idle.
var errStale = errors.New("the task has closed the connection")

// RoundTrip sends a request and returns once the response header has arrived. If a connection is stale, a safe request gets a new one.
// It does not try the other idle ones, since the request itself may be what breaks them.
func (c *Client) RoundTrip(r *http.Request, m *Message) (*http.Response, error) {
	if conn := c.reuse(r); conn != nil {
		if res, err := c.try(conn, r, m); !errors.Is(err, errStale) || !SafeMethod(r.Method) {
			return res, err
		}
	}
	raw, err := c.Dial(r.Context())
	if err != nil {
		return nil, err
	}
	conn, err := newClientConn(raw)
	if err != nil {
		raw.Close()
		return nil, err
	}
	return c.try(conn, r, m)
}

// SafeMethod reports whether requests with a method have no side effects, so that they can be retried.
func SafeMethod(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// reuse returns an idle connection, or nil.
func (c *Client) reuse(r *http.Request) *clientConn {
	for conn := c.take(); conn != nil; conn = c.take() {
		// A request that cannot be retried needs a connection that is verified to be open.
		if time.Since(conn.free) < ReuseTime && (SafeMethod(r.Method) || conn.open()) {
			return conn
		}
		conn.Close()
	}
	return nil
}

func (c *Client) take() *clientConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := len(c.idle) - 1
	if last < 0 {
		return nil
	}
	conn := c.idle[last]
	c.idle = c.idle[:last]
	return conn
}

// put returns a connection to the idle pool.
func (c *Client) put(conn *clientConn) {
	conn.free = time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || len(c.idle) >= MaxIdle || conn.r.Buffered() > 0 { // buffered data is unsolicited
		conn.Close()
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
		c.idle[old].Close()
		old++
	}
	c.idle = slices.Delete(c.idle, 0, old)
}

// End closes all idle connections. Connections in use are closed when their request completes.
func (c *Client) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle {
		conn.Close()
	}
	c.idle, c.ended = nil, true
}

// try sends a request on conn. The connection returns to the pool when the response body has been read.
func (c *Client) try(conn *clientConn, r *http.Request, m *Message) (*http.Response, error) {
	conn.begin(r.Context(), c.Timeout)
	res, err := conn.exchange(r, m)
	if err != nil {
		if conn.end(); r.Context().Err() != nil {
			err = context.Cause(r.Context())
		}
		conn.Close()
		return nil, err
	}
	body := &Body{ReadCloser: res.Body, client: c, conn: conn, reuse: !res.Close}
	if _, whole := res.Body.(*http1.Body); whole || res.Body == http.NoBody {
		body.end(true)
	} else {
		res.Body = body
	}
	return res, nil
}

// Body is a response body that releases its connection for reuse at EOF.
type Body struct {
	io.ReadCloser
	client *Client
	conn   *clientConn
	reuse  bool
	ended  bool
	// Release is called before the connection serves another request. It may be nil.
	Release func()
}

// Read implements io.Reader.
func (b *Body) Read(into []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	n, err := b.ReadCloser.Read(into)
	if err != nil {
		b.end(err == io.EOF)
	}
	return n, err
}

// Close implements io.Closer.
func (b *Body) Close() error {
	b.end(false)
	return nil
}

// Abort closes the connection. Any goroutine may call it until Release is called.
func (b *Body) Abort() { b.conn.Close() }

// Buffered returns the number of bytes that have arrived and were not read yet.
func (b *Body) Buffered() int { return b.conn.r.Buffered() }

// SpliceTo splices a body of known length to the client.
func (b *Body) SpliceTo(to io.ReaderFrom, length int64) (int64, error) {
	b.conn.watch()
	n, err := to.ReadFrom(io.LimitReader(b.ReadCloser, int64(b.conn.r.Buffered()))) // the part that arrived with the header
	if err != nil {
		return n, err
	}
	moved, err := to.ReadFrom(io.LimitReader(b.conn.Conn, length-n))
	if n += moved; err == nil && n < length {
		err = io.ErrUnexpectedEOF
	}
	b.end(err == nil)
	return n, err
}

// Complete reports whether the last chunk of the body is buffered, so that reading the rest does not block.
func (b *Body) Complete() bool {
	there, _ := b.conn.r.Peek(b.conn.r.Buffered())
	return bytes.HasSuffix(there, []byte("0\r\n\r\n"))
}

func (b *Body) end(complete bool) {
	if b.ended {
		return
	}
	b.ended = true
	if b.Release != nil {
		b.Release()
	}
	if b.conn.end() && complete && b.reuse {
		b.client.put(b.conn)
	} else {
		b.conn.Close()
	}
}
