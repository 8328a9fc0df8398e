package proxy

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

// client sends fully buffered requests to a backend over HTTP/1.1. http.Transport passes each request and response through two
// goroutines per connection; without them, a small response takes 56 µs of CPU time instead of 96. All other requests use
// http.Transport.
type client struct {
	dial    func(context.Context) (net.Conn, error)
	timeout time.Duration // response header timeout, or zero for none

	mu    sync.Mutex
	idle  []*clientConn // most recently used last
	ended bool          // if set, connections are no longer pooled
}

// errStale means that the task closed the connection without responding, typically because it had been idle.
var errStale = errors.New("the task has closed the connection")

// roundTrip sends a request and returns once the response header has arrived. It retries safe requests on stale connections.
func (c *client) roundTrip(r *http.Request, m *message) (*http.Response, error) {
	for {
		conn, reused, err := c.get(r)
		if err != nil {
			return nil, err
		}
		res, err := c.try(conn, r, m)
		if err == nil {
			return res, nil
		}
		conn.Close()
		if !reused || !errors.Is(err, errStale) || !safeMethod(r.Method) {
			return nil, err
		}
	}
}

func safeMethod(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// get returns an idle connection or a new one.
func (c *client) get(r *http.Request) (conn *clientConn, reused bool, err error) {
	for conn := c.take(); conn != nil; conn = c.take() {
		// A request that cannot be retried needs a connection that is verified to be open.
		if time.Since(conn.free) < reuseTime && (safeMethod(r.Method) || conn.open()) {
			return conn, true, nil
		}
		conn.Close()
	}
	raw, err := c.dial(r.Context())
	if err != nil {
		return nil, false, err
	}
	if conn, err = newClientConn(raw); err != nil {
		raw.Close()
		return nil, false, err
	}
	return conn, false, nil
}

func (c *client) take() *clientConn {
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
func (c *client) put(conn *clientConn) {
	conn.free = time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || len(c.idle) >= maxIdle || conn.r.Buffered() > 0 { // buffered data is unsolicited
		conn.Close()
		return
	}
	c.idle = append(c.idle, conn)
}

// clean closes connections that have been idle for too long.
func (c *client) clean() {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := 0
	for old < len(c.idle) && time.Since(c.idle[old].free) > reuseTime {
		c.idle[old].Close()
		old++
	}
	c.idle = slices.Delete(c.idle, 0, old)
}

// end closes all idle connections. Connections in use are closed when their request completes.
func (c *client) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle {
		conn.Close()
	}
	c.idle, c.ended = nil, true
}

// try sends a request on conn. The connection returns to the pool when the response body has been read.
func (c *client) try(conn *clientConn, r *http.Request, m *message) (*http.Response, error) {
	conn.begin(r.Context(), c.timeout)
	res, err := conn.exchange(r, m)
	if err != nil {
		if conn.end(); r.Context().Err() != nil {
			err = context.Cause(r.Context())
		}
		return nil, err
	}
	body := &clientBody{ReadCloser: res.Body, client: c, conn: conn, reuse: !res.Close}
	if _, whole := res.Body.(*http1.Body); whole || res.Body == http.NoBody {
		body.end(true)
	} else {
		res.Body = body
	}
	return res, nil
}

// clientBody is a response body that releases its connection for reuse at EOF.
type clientBody struct {
	io.ReadCloser
	client *client
	conn   *clientConn
	reuse  bool
	ended  bool
	// release is called before the connection serves another request. It may be nil.
	release func()
}

// Read implements io.Reader.
func (b *clientBody) Read(into []byte) (int, error) {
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
func (b *clientBody) Close() error {
	b.end(false)
	return nil
}

// minSpliceSize is the minimum length of a body that is spliced in the kernel instead of being copied through this process.
const minSpliceSize = 64 << 10

// spliceTo splices a body of known length to the client.
func (b *clientBody) spliceTo(to io.ReaderFrom, length int64) (int64, error) {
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

// complete reports whether the last chunk of the body is buffered, so that reading the rest does not block.
func (b *clientBody) complete() bool {
	there, _ := b.conn.r.Peek(b.conn.r.Buffered())
	return bytes.HasSuffix(there, []byte("0\r\n\r\n"))
}

func (b *clientBody) end(complete bool) {
	if b.ended {
		return
	}
	b.ended = true
	if b.release != nil {
		b.release()
	}
	if b.conn.end() && complete && b.reuse {
		b.client.put(b.conn)
	} else {
		b.conn.Close()
	}
}
