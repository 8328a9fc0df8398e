// Package coalesce joins the small writes of an HTTP/2 connection. net/http sends almost every frame with a system call of its own,
// which costs more than the rest of a short request.
//
// No timer is involved. A write waits only for the goroutines that are ready to run, so a lone request is not delayed.
package coalesce

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"net"
	"runtime"
	"sync"
	"time"
)

const (
	// maxQueued is the number of queued bytes at which writes block.
	maxQueued = 32 << 10
	// closeTime is how long Close waits for a peer that does not read.
	closeTime = 250 * time.Millisecond
)

// Server is a connection of an HTTP/2 server, which collects frames by itself while a write is in progress.
type Server struct {
	net.Conn
	// Enabled is set once the protocol is known to be HTTP/2.
	Enabled bool
}

// Write implements net.Conn. It first lets other handlers queue their frames for the next write.
func (s *Server) Write(data []byte) (int, error) {
	if s.Enabled {
		runtime.Gosched()
	}
	return s.Conn.Write(data)
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (s *Server) NetConn() net.Conn { return s.Conn }

// Plain wraps a connection of an HTTP/2 server without TLS. It also buffers reads, of which the server makes two for each frame.
func Plain(conn net.Conn) net.Conn { return &plain{Server{conn, true}, bufio.NewReader(conn)} }

type plain struct {
	Server
	in *bufio.Reader
}

// Read implements net.Conn.
func (p *plain) Read(into []byte) (int, error) { return p.in.Read(into) }

// Dialer connects to a server.
type Dialer = func(context.Context) (net.Conn, error)

// Dial wraps the connections of an HTTP/2 client, which blocks all streams while a write is in progress. Writes are therefore queued,
// and sent in the background. As with a socket's own buffer, a later Write or Close reports a failure.
func Dial(dial Dialer) Dialer {
	return func(ctx context.Context) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return newClient(conn), nil
	}
}

func newClient(conn net.Conn) net.Conn {
	c := &client{Conn: conn}
	c.changed.L = &c.mu
	return c
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

type client struct {
	net.Conn

	mu      sync.Mutex
	changed sync.Cond
	queued  *bytes.Buffer // nil if it would be empty
	sending bool          // whether send runs
	closed  bool
	err     error // of the write that failed
}

// Write implements net.Conn.
func (c *client) Write(data []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.queued != nil && c.queued.Len() >= maxQueued {
		c.changed.Wait()
	}
	if c.err != nil || c.closed {
		return 0, cmp.Or(c.err, net.ErrClosed)
	}
	if c.queued == nil {
		c.queued = buffers.Get().(*bytes.Buffer)
	}
	if !c.sending {
		c.sending = true
		go c.send()
	}
	return c.queued.Write(data)
}

// send writes until the queue is empty or a write fails.
func (c *client) send() {
	var err error
	for {
		runtime.Gosched() // other streams add their frames
		batch := c.next(err)
		if batch == nil {
			return
		}
		_, err = c.Conn.Write(batch.Bytes())
		batch.Reset()
		buffers.Put(batch)
	}
}

// next records the result of the last write, and returns the bytes for the next one, or nil if there is none.
func (c *client) next(err error) (batch *bytes.Buffer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		batch = c.queued
	}
	c.queued, c.sending, c.err = nil, batch != nil, err
	c.changed.Broadcast()
	return batch
}

// Close implements net.Conn. It sends the queued bytes first.
func (c *client) Close() error {
	_ = c.SetWriteDeadline(time.Now().Add(closeTime))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for c.sending {
		c.changed.Wait()
	}
	return cmp.Or(c.err, c.Conn.Close())
}
