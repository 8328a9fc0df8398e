package upstream

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// clientConn is a connection to a task. It watches for request cancellation only when a read would block, because a small
// response has often arrived by the time it is read.
type clientConn struct {
	net.Conn // socket, or a *tls.Conn above it
	socket   *net.TCPConn
	raw      syscall.RawConn
	r        *bufio.Reader
	from     *http1.Peer // the client that has used it last, or nil
	free     time.Time   // when it became idle

	request    context.Context // context of the current request
	uploads    bool            // whether the request is watched before it has been sent
	unwatch    func() bool     // nil if the request is not watched
	beforeWait func()          // nil if there is nothing to do

	mu      sync.Mutex
	timeout time.Duration // response header timeout; zero for none, and once the header has arrived

	into    []byte // for receive, which sets read and err
	read    int
	err     error
	receive func(fd uintptr) (done bool)
}

const connBuffer = 4 << 10

func newClientConn(conn net.Conn) *clientConn {
	c := &clientConn{Conn: conn}
	if encrypted, ok := conn.(*tls.Conn); ok {
		conn = encrypted.NetConn()
	}
	c.socket = conn.(*net.TCPConn)
	c.raw, _ = c.socket.SyscallConn() // fails only for a nil *net.TCPConn
	c.receive, c.r = c.readSocket, bufio.NewReaderSize(c, connBuffer)
	return c
}

// hangUp closes a connection that has nothing left to deliver. The task reads an ordinary end. The reset that follows frees the local
// port at once; a minute of TIME_WAIT would allow only 470 new connections a second.
func (c *clientConn) hangUp() {
	_ = http1.CloseWrite(c.Conn)
	_ = c.socket.CloseWrite()
	_ = c.socket.SetLinger(0)
	c.socket.Close()
}

// begin is called before a request is sent, and end after its response.
func (c *clientConn) begin(request context.Context, timeout time.Duration, m *Message) {
	c.request, c.timeout, c.from, c.uploads = request, timeout, m.From, m.Upload != nil
}

// end reports whether the connection can be reused. It cannot if the request was cancelled.
func (c *clientConn) end() bool {
	c.request, c.beforeWait = nil, nil
	if c.unwatch == nil {
		return true
	}
	c.from.OnHalfClose(nil)
	watched := c.unwatch()
	c.unwatch = nil
	return watched && !c.from.HalfClosed()
}

// watch makes reads and writes fail when the request is cancelled.
func (c *clientConn) watch() {
	if c.unwatch != nil || c.request == nil {
		return
	}
	c.unwatch = context.AfterFunc(c.request, func() { c.socket.Close() })
	if !c.uploads {
		c.sent()
	}
}

// sent is called when the whole request has been sent. It starts the timeout, and lets the task know when the client stops sending.
func (c *clientConn) sent() {
	c.from.OnHalfClose(func() { _ = http1.CloseWrite(c.Conn) })
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timeout > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.timeout))
	}
}

// answered stops the timeout.
func (c *clientConn) answered() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timeout > 0 && c.unwatch != nil {
		_ = c.SetReadDeadline(time.Time{})
	}
	c.timeout = 0
}

// Read implements io.Reader.
func (c *clientConn) Read(into []byte) (int, error) {
	if c.beforeWait != nil {
		c.beforeWait()
	}
	if c.Conn != net.Conn(c.socket) {
		c.watch()
		return c.Conn.Read(into)
	}
	c.into = into
	err := c.raw.Read(c.receive)
	c.into = nil
	if err != nil {
		return 0, err
	}
	if c.read == 0 && c.err == nil {
		return 0, io.EOF
	}
	return c.read, c.err
}

// readSocket is the callback for raw.Read. If the read would block, it returns false, and the runtime waits and calls it again.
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
	err := c.raw.Read(func(fd uintptr) bool {
		_, _, rerr := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		quiet = errors.Is(rerr, unix.EAGAIN)
		return true
	})
	return err == nil && quiet
}

// exchange sends a request and reads the response header.
func (c *clientConn) exchange(r *http.Request, m *Message) (*http.Response, error) {
	if len(m.Text) > connBuffer || c.uploads { // the write may block
		c.uploads = true
		c.watch()
	}
	if _, err := c.Write(m.Text); err != nil {
		return nil, errors.Join(errClosed, err)
	}
	if u := m.Upload; u != nil {
		u.done = make(chan struct{})
		go u.run(c, c.sent)
	} else if c.uploads {
		c.sent()
	}
	runtime.Gosched() // under load, the response arrives while other goroutines run, and one system call is enough to read it
	if _, err := c.r.Peek(1); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, err
		}
		return nil, errors.Join(errClosed, err)
	}
	res, err := readResponse(c.r, r, m)
	if c.answered(); m.Upload != nil {
		m.Upload.early = !m.Upload.read.Load()
	}
	return res, err
}
