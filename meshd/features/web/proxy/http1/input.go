package http1

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// inputSize is the maximum size of a request that is read at once.
const inputSize = 8 << 10

var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, inputSize) }}

// input reads requests from a client. It holds a buffer only from the arrival of a request until all of it has been read.
type input struct {
	conn   net.Conn
	socket syscall.RawConn // nil if conn is wrapped (TLS, PROXY protocol) and cannot be read directly
	buffer *bufio.Reader   // nil if it would be empty
	until  time.Time       // the deadline of conn
	posted bool            // whether the last request was a POST

	receive func(fd uintptr) bool // the method value of read, cached to avoid an allocation
	fd      int                   // the descriptor of socket during read, otherwise zero
	first   []byte                // the first byte of a request, if socket is nil
	err     error
}

func (in *input) open(c net.Conn) {
	in.conn, in.receive = c, in.read
	if socket, ok := c.(*net.TCPConn); ok {
		in.socket, _ = socket.SyscallConn() // fails only for a nil *net.TCPConn
	}
}

// await waits for the start of a request.
func (in *input) await(idle time.Duration) error {
	in.skip()
	for in.buffer == nil {
		if err := in.next(idle); err != nil {
			return err
		}
		in.skip()
	}
	return nil
}

// skip removes the empty line that old clients send after the body of a POST request.
func (in *input) skip() {
	if in.buffer != nil && in.posted {
		start, _ := in.buffer.Peek(min(in.buffer.Buffered(), len("\r\n\r\n")))
		_, _ = in.buffer.Discard(len(start) - len(bytes.TrimLeft(start, "\r\n")))
		in.free()
	}
}

// next waits for data and buffers it.
func (in *input) next(idle time.Duration) error {
	if err := in.limit(idle); err != nil {
		return err
	}
	if in.socket != nil {
		err := in.socket.Read(in.receive)
		return errors.Join(err, in.err)
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(in.conn, first); err != nil {
		return err
	}
	in.first = first
	return in.fill()
}

// limit sets the read deadline to d from now. The deadline may be up to d/64 early, so that most requests need not reset it.
func (in *input) limit(d time.Duration) error {
	const early = 64
	now := time.Now()
	if left := in.until.Sub(now); left <= d && left > d-d/early {
		return nil
	}
	in.until = now.Add(d)
	return in.conn.SetReadDeadline(in.until)
}

// read is the callback for socket.Read. It returns false if the read would block.
func (in *input) read(fd uintptr) bool {
	in.fd = int(fd)
	in.err = in.fill()
	in.fd = 0
	return !errors.Is(in.err, unix.EAGAIN)
}

// fill reads once into a new buffer.
func (in *input) fill() error {
	in.buffer = readers.Get().(*bufio.Reader)
	in.buffer.Reset(in)
	_, err := in.buffer.Peek(1)
	in.free()
	return err
}

// free returns the buffer to the pool if it is empty.
func (in *input) free() {
	if in.buffer != nil && in.buffer.Buffered() == 0 {
		in.buffer.Reset(nil)
		readers.Put(in.buffer)
		in.buffer = nil
	}
}

// Read implements io.Reader for the buffer.
func (in *input) Read(into []byte) (n int, err error) {
	switch {
	case in.fd != 0:
		for n, err = unix.Read(in.fd, into); errors.Is(err, unix.EINTR); {
			n, err = unix.Read(in.fd, into)
		}
		if n == 0 && err == nil {
			err = io.EOF
		}
		return max(n, 0), err
	case in.first != nil:
		n, in.first = copy(into, in.first), nil
		return n, nil
	}
	return in.conn.Read(into)
}
