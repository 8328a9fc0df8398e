package bulk

import (
	"net"
	"sync"
	"time"
)

// TCP sends until a router's queue overflows. On a slow link that queue holds seconds, raft's heartbeats wait in it, and the managers lose
// their leader. BBR does the same with several connections. So a connection keeps only as much data in flight as was acknowledged in
// one horizon, which is the path's shortest round trip plus targetDelay. If round trips take longer, the window shrinks. That also works
// if several nodes share the link. LEDBAT (RFC 6817) has the same aim, but Linux does not implement it.

const (
	// targetDelay is how long transfers may make other packets wait.
	targetDelay = 60 * time.Millisecond
	// minWindow is added to each window, in bytes. It lets new connections gain their share. With less than about 1 Mbit/s for each
	// connection, these bytes alone fill the queue.
	minWindow = 3 << 10
	// A connection that starts beside others takes their queue for a part of the path. So all pause once in drainPeriod,
	// at the same time by the clock, and their kernels measure the empty path.
	drainPeriod = 3 * time.Second
	// youngRTT limits the round trip that a connection assumes during its first drainPeriod.
	youngRTT = 80 * time.Millisecond
	// staleAfter is how long an idle connection keeps its window.
	staleAfter = time.Second
)

// sendState is what the kernel knows about the data of a socket.
type sendState struct {
	// acked counts all acknowledged bytes, and queued those that are written but not acknowledged.
	acked, queued int64
	minRTT        time.Duration
}

// window limits the bytes in flight on one connection.
type window struct {
	opened time.Time
	size   int64
	// resume is when the current pause ends.
	resume time.Time
	// since is when the current measurement began, and acked the socket's count at that time.
	since time.Time
	acked int64
}

// room returns the number of bytes that may be written now. It may be negative.
func (w *window) room(now time.Time, s sendState) int64 {
	if now.Sub(w.opened) < drainPeriod {
		s.minRTT = min(s.minRTT, youngRTT)
	}
	horizon, elapsed, acked := s.minRTT+targetDelay, now.Sub(w.since), s.acked-w.acked
	if elapsed < staleAfter && w.drains(now, s) {
		w.since, w.acked = now, s.acked
		return minWindow/2 - s.queued
	}
	// A measurement lasts two horizons, because acknowledgements come in bursts.
	measured := int64(float64(acked) * float64(horizon) / float64(max(elapsed, horizon)))
	w.size = max(w.size, measured)
	if elapsed >= 2*horizon {
		if s.queued > 0 || elapsed >= staleAfter { // otherwise the writer was slow, not the path
			w.size = measured
		}
		w.since, w.acked = now, s.acked
	}
	return minWindow + w.size - s.queued
}

// drains reports whether the connection pauses. It sends single packets until targetDelay after the rest has arrived.
func (w *window) drains(now time.Time, s sendState) bool {
	due := w.since.Before(now.Truncate(drainPeriod)) && s.queued > 0
	if due || now.Before(w.resume) && s.queued > minWindow {
		w.resume = now.Add(targetDelay)
	}
	return now.Before(w.resume)
}

// await returns how many of want bytes may be written to the socket. It waits until that is worth a packet.
func (w *window) await(socket net.Conn, want int) int {
	for pause := time.Millisecond; ; pause = min(pause*5/4, targetDelay/3) {
		s, ok := sendStateOf(socket)
		if !ok {
			return want // if the connection has failed, the write says why
		}
		if room := w.room(time.Now(), s); room >= minWindow/2 {
			return int(min(room, int64(want)))
		}
		time.Sleep(pause) //nolint:forbidigo // the kernel does not signal acknowledgements
	}
}

// Paced returns a connection that keeps the queues of a shared link short, like those of a Node.
func Paced(c net.Conn) net.Conn { return newPaced(c) }

func newPaced(c net.Conn) *paced { return &paced{Conn: c, window: window{opened: time.Now()}} }

// paced is a connection with a window.
type paced struct {
	net.Conn

	writing sync.Mutex // protects window
	window  window
}

// Write implements net.Conn.
func (c *paced) Write(b []byte) (written int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for n := 0; len(b) > 0 && err == nil; b = b[n:] {
		n, err = c.Conn.Write(b[:c.window.await(socketOf(c.Conn), len(b))])
		written += n
	}
	return written, err
}
