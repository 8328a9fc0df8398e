// Package pulse detects that a task has stopped responding on an HTTP/2 connection, although its kernel still responds. [Watch] wraps the
// connection, and probes the task.
//
// A client's keepalive pings end at the proxy. The proxy cannot send PING frames of its own, because gRPC servers close the connection of a
// client that pings more often than they allow, by default every five minutes. So the proxy sends empty SETTINGS frames, which a server
// must acknowledge too. The proxy's HTTP/2 client sees neither these frames nor their acknowledgements.
//
// Only gRPC connections are probed. Tomcat treats repeated SETTINGS frames as an attack, and would end a slow request.
package pulse

import (
	"bufio"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
)

const (
	// beat is how long a task may take to acknowledge before it counts as silent.
	beat = time.Second
	// quietTime is the interval of probes while neither end sends anything.
	quietTime = 5 * time.Second
	// DeadTime is after how much silence the connection is closed. It is the default timeout of gRPC's keepalive.
	DeadTime = 20 * time.Second
)

const headerSize = 9

// header is the header of a frame.
type header [headerSize]byte

var (
	probe           = header{3: byte(http2.FrameSettings)}
	acknowledgement = header{3: byte(http2.FrameSettings), 4: byte(http2.FlagSettingsAck)}
)

func (h *header) length() int { return int(h[0])<<16 | int(h[1])<<8 | int(h[2]) }

// continues reports whether no other frame than a CONTINUATION may follow.
func (h *header) continues() bool {
	kind := http2.FrameType(h[3])
	return (kind == http2.FrameHeaders || kind == http2.FrameContinuation) && !http2.Flags(h[4]).Has(http2.FlagHeadersEndHeaders)
}

type conn struct {
	net.Conn
	wanted         *atomic.Bool
	report         func(silent bool)
	heard, written atomic.Bool // since the last check

	in      *bufio.Reader
	unread  int  // of the current frame
	settled bool // whether the client's own settings are acknowledged

	writing sync.Mutex
	last    header // of the frame that is being written
	filled  int    // how much of the next header has been written
	unsent  int    // of the current frame

	mu             sync.Mutex
	timer          *time.Timer // nil once the connection is closed
	asked, quiet   time.Time   // since when an answer is due, or zero; and when the task was last heard
	probed, silent bool
}

// Watch wraps a new connection of an HTTP/2 client. Once wanted is set, it calls report repeatedly while the task is silent, and
// once when that ends.
func Watch(to net.Conn, wanted *atomic.Bool, report func(silent bool)) net.Conn {
	// The server's first settings are due at once.
	c := &conn{Conn: to, wanted: wanted, report: report, in: bufio.NewReader(to), unsent: len(http2.ClientPreface)}
	c.asked, c.probed = time.Now(), true
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(beat, c.check)
	return c
}

// Read implements net.Conn.
func (c *conn) Read(into []byte) (int, error) {
	for c.unread == 0 {
		next, err := c.in.Peek(headerSize)
		if err != nil {
			return 0, err
		}
		c.heard.Store(true)
		h := header(next)
		if h == acknowledgement && c.settled {
			_, _ = c.in.Discard(headerSize)
			continue
		}
		c.unread, c.settled = headerSize+h.length(), c.settled || h == acknowledgement
	}
	n, err := c.in.Read(into[:min(len(into), c.unread)])
	c.unread -= n
	c.heard.Store(true)
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(data []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.written.Store(true)
	for rest := data; len(rest) > 0; {
		n := min(c.unsent, len(rest))
		if c.unsent -= n; n == 0 {
			n = copy(c.last[c.filled:], rest)
			if c.filled += n; c.filled == headerSize {
				c.filled, c.unsent = 0, c.last.length()
			}
		}
		rest = rest[n:]
	}
	return c.Conn.Write(data)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.mu.Lock()
	if c.timer != nil {
		c.timer.Stop()
	}
	c.timer = nil
	c.mu.Unlock()
	return c.Conn.Close()
}

// check runs once in each beat.
func (c *conn) check() {
	due, dead := c.evaluate()
	if dead {
		c.Close()
	} else if due && c.writing.TryLock() { // a write that is blocked asks for an answer too
		defer c.writing.Unlock()
		if c.filled+c.unsent == 0 && !c.last.continues() {
			c.mu.Lock()
			c.probed = true
			c.mu.Unlock()
			_, _ = c.Conn.Write(probe[:]) // the client notices a failure
		}
	}
}

// evaluate reports whether a probe is due, and whether the task has been silent for too long.
func (c *conn) evaluate() (due, dead bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil {
		return false, false
	}
	c.timer.Reset(beat)
	switch {
	case !c.wanted.Load():
		c.asked, c.probed = time.Time{}, false
	case c.heard.Swap(false):
		if c.silent || c.quiet.IsZero() {
			c.report(false)
		}
		c.asked, c.quiet, c.probed, c.silent = time.Time{}, time.Now(), false, false
	case !c.asked.IsZero():
		c.silent = true
		c.report(true)
		dead = time.Since(c.asked) >= DeadTime
	case c.written.Swap(false) || time.Since(c.quiet) >= quietTime:
		c.asked = time.Now()
	}
	return !c.asked.IsZero() && !c.probed, dead
}
