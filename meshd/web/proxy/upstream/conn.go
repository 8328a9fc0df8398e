package upstream

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// clientConn is a connection to a task. It watches for request cancellation only when a read would block, because a small
// response has often arrived by the time it is read.
type clientConn struct {
	net.Conn
	socket syscall.RawConn
	left   io.LimitedReader // limits the size of response headers
	r      *bufio.Reader
	free   time.Time // when it became idle

	request context.Context // context of the current request
	timeout time.Duration   // response header timeout, or zero for none
	unwatch func() bool     // nil if the request is not watched

	into    []byte // for receive, which sets read and err
	read    int
	err     error
	receive func(fd uintptr) (done bool)
}

const connBuffer = 4 << 10

func newClientConn(conn net.Conn) (*clientConn, error) {
	socket, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil, err
	}
	c := &clientConn{Conn: conn, socket: socket}
	c.left.R, c.receive = c, c.readSocket
	c.r = bufio.NewReaderSize(&c.left, connBuffer)
	return c, nil
}

// begin is called before a request is sent, and end after its response.
func (c *clientConn) begin(request context.Context, timeout time.Duration) {
	c.request, c.timeout = request, timeout
}

// end reports whether the connection can be reused. It cannot if the request was cancelled, because its deadline may be about to
// change.
func (c *clientConn) end() bool {
	c.request = nil
	if c.unwatch == nil {
		return true
	}
	watched := c.unwatch()
	c.unwatch = nil
	return watched
}

// watch makes reads and writes fail when the request is cancelled or the response header times out.
func (c *clientConn) watch() {
	if c.unwatch != nil || c.request == nil {
		return
	}
	if c.timeout > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.timeout))
	}
	c.unwatch = context.AfterFunc(c.request, func() { c.SetDeadline(time.Unix(1, 0)) })
}

// Read implements io.Reader.
func (c *clientConn) Read(into []byte) (int, error) {
	c.into = into
	err := c.socket.Read(c.receive)
	c.into = nil
	if err != nil {
		return 0, err
	}
	if c.read == 0 && c.err == nil {
		return 0, io.EOF
	}
	return c.read, c.err
}

// readSocket is the callback for socket.Read. If the read would block, it returns false, and the runtime waits and calls it again.
func (c *clientConn) readSocket(fd uintptr) bool {
	n, err := unix.Read(int(fd), c.into)
	for errors.Is(err, unix.EINTR) {
		n, err = unix.Read(int(fd), c.into)
	}
	if errors.Is(err, unix.EAGAIN) {
		c.watch()
		return false
	}
	c.read, c.err = max(n, 0), err
	return true
}

// open reports whether the peer has neither closed the connection nor sent anything.
func (c *clientConn) open() bool {
	quiet := false
	err := c.socket.Read(func(fd uintptr) bool {
		_, _, rerr := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		quiet = errors.Is(rerr, unix.EAGAIN)
		return true
	})
	return err == nil && quiet
}

// exchange sends a request and reads the response header.
func (c *clientConn) exchange(r *http.Request, m *Message) (*http.Response, error) {
	if len(m.Text) > connBuffer {
		c.watch() // the write may block
	}
	if _, err := c.Write(m.Text); err != nil {
		return nil, errors.Join(errStale, err)
	}
	c.left.N = MaxResponseHeader
	runtime.Gosched() // under load, the response arrives while other goroutines run, and one system call is enough to read it
	if _, err := c.r.Peek(1); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, err
		}
		return nil, errors.Join(errStale, err)
	}
	res, err := c.response(r, m)
	if err != nil {
		return nil, err
	}
	c.left.N = math.MaxInt64
	if c.timeout > 0 {
		c.timeout = 0
		if c.unwatch != nil {
			_ = c.SetReadDeadline(time.Time{})
			return res, r.Context().Err() // the line above may have cleared the deadline set by a cancellation
		}
	}
	return res, nil
}

// response reads the header of the final response, and passes on any 1xx responses before it.
func (c *clientConn) response(r *http.Request, m *Message) (*http.Response, error) {
	if res := readWhole(c.r, r.Method); res != nil {
		return res, nil
	}
	for {
		res, err := http.ReadResponse(c.r, r)
		if err != nil || res.StatusCode >= http.StatusOK {
			return res, err
		}
		if res.StatusCode == http.StatusSwitchingProtocols {
			return nil, errors.New("the task switches to a protocol that nobody asked for")
		}
		m.Early(res.StatusCode, res.Header)
	}
}
