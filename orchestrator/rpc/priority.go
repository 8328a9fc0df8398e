package rpc

import (
	"io"
	"net"
	"os"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// congestedAt is the number of goroutines that wait for each processor of a congested process.
	congestedAt = 16
	// congestionTime is how long a connection keeps polling after it has seen congestion, which comes in bursts.
	congestionTime = 10 * time.Second
	// The pauses between polls double from minPoll to maxPoll.
	minPoll, maxPoll = time.Millisecond, 8 * time.Millisecond
)

// priorityConn is a connection that usually runs ahead of the other work of a congested process. Raft uses it, since a
// manager with thousands of sessions would otherwise handle heartbeats so late that the leader changes.
//
// Go's scheduler has no priorities. A goroutine goes to the end of the queue when its socket becomes readable, and often
// when it returns from a system call. But one that a timer wakes runs next, unless another timer expires with it. So
// while the queue is long, the connection polls its socket, with system calls that bypass the scheduler.
// That is safe, since the socket never blocks.
type priorityConn struct {
	net.Conn
	raw syscall.RawConn
	// congested reports whether many goroutines wait for a processor.
	congested func() bool
	pollUntil atomic.Pointer[time.Time]
}

// withPriority returns a priorityConn, or c itself if it has no socket.
func withPriority(c net.Conn) net.Conn {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return c
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return c
	}
	return &priorityConn{Conn: c, raw: raw, congested: congested}
}

func congested() bool {
	waiting := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(waiting)
	return waiting[0].Value.Uint64() > uint64(congestedAt*runtime.GOMAXPROCS(0))
}

// polls reports whether the process has been congested recently.
func (c *priorityConn) polls() bool {
	until := c.pollUntil.Load()
	if until != nil && time.Until(*until) > congestionTime/2 {
		return true
	}
	if c.congested() {
		c.pollUntil.Store(new(time.Now().Add(congestionTime)))
		return true
	}
	return until != nil && time.Until(*until) > 0
}

// Read implements net.Conn.
func (c *priorityConn) Read(b []byte) (int, error) {
	for pause := minPoll; len(b) > 0 && c.polls(); pause = min(2*pause, maxPoll) {
		n, errno, err := transfer(c.raw.Read, unix.SYS_READ, b)
		switch {
		case err != nil: // closed, or past the deadline
			return c.Conn.Read(b)
		case errno == unix.EAGAIN || errno == unix.EINTR:
			time.Sleep(pause) //nolint:forbidigo // the timer gives the priority
		case errno != 0:
			return 0, c.opError("read", errno)
		case n == 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
	return c.Conn.Read(b)
}

// Write implements net.Conn. What does not fit into the socket's buffer is written as usual.
func (c *priorityConn) Write(b []byte) (int, error) {
	if len(b) == 0 || !c.polls() {
		return c.Conn.Write(b)
	}
	n, errno, _ := transfer(c.raw.Write, unix.SYS_WRITE, b) // Conn.Write returns the same error
	if errno != 0 && errno != unix.EAGAIN && errno != unix.EINTR {
		return 0, c.opError("write", errno)
	}
	if n == len(b) {
		return n, nil
	}
	rest, err := c.Conn.Write(b[n:])
	return n + rest, err
}

func (c *priorityConn) opError(op string, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}

// transfer reads or writes once. use is the Read or the Write of a syscall.RawConn.
func transfer(use func(func(fd uintptr) bool) error, call uintptr, b []byte) (n int, errno syscall.Errno, err error) {
	err = use(func(fd uintptr) (done bool) {
		var count uintptr
		if count, _, errno = unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b))); errno == 0 {
			n = int(count)
		}
		return true
	})
	return n, errno, err
}
