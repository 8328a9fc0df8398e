package upstream

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// ErrUpload means that the request's body could not be read.
var ErrUpload = errors.New("cannot read the body of the request")

// Upload is the body of a request that is still arriving. It is sent beside the response, which may begin at any time.
type Upload struct {
	Body io.Reader
	// Length is negative if the body is sent in chunks. End then appends the last one.
	Length int64
	End    func([]byte) []byte

	read     atomic.Bool // whether all of Body has been read
	early    bool        // whether the response began before that
	answered atomic.Bool // whether the response has ended
	done     chan struct{}
	failed   atomic.Pointer[error] // of Body
	sent     bool                  // valid once done is closed
}

// lateTime is how long a task that has responded may pause before it reads more of the body.
const lateTime = time.Minute

var uploadBuffers = sync.Pool{New: func() any { return new([32 << 10]byte) }}

// run sends the body. If it is broken, it closes the connection, so that the task does not take it for complete.
func (u *Upload) run(c *clientConn, whenSent func()) {
	defer close(u.done)
	buffer := uploadBuffers.Get().(*[32 << 10]byte)
	defer uploadBuffers.Put(buffer)
	for total := int64(0); ; {
		n, err := u.Body.Read(buffer[:])
		if total += int64(n); u.Length >= 0 && (total > u.Length || err == io.EOF && total < u.Length) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil && err != io.EOF {
			u.failed.Store(&err)
			c.socket.Close()
			return
		}
		last := err != nil || total == u.Length
		u.read.Store(last)
		if u.write(c, buffer[:n], last) != nil {
			return // the response tells why
		}
		if u.sent = last; last {
			whenSent()
			return
		}
	}
}

func (u *Upload) write(c *clientConn, data []byte, last bool) error {
	if u.answered.Load() {
		c.SetWriteDeadline(time.Now().Add(lateTime))
	}
	var before, after []byte
	if u.Length < 0 && len(data) > 0 {
		before, after = http1.AppendChunkSize(nil, len(data)), []byte("\r\n")
	}
	if u.Length < 0 && last {
		after = u.End(after)
	}
	_, err := (&net.Buffers{before, data, after}).WriteTo(c.Conn)
	return err
}

// ended reports whether nothing more is sent. u may be nil.
func (u *Upload) ended() bool {
	if u == nil {
		return true
	}
	select {
	case <-u.done:
		return true
	default:
		return false
	}
}

// sentBeforeResponse reports whether the task has got all of the body, as far as can be known. u may be nil.
func (u *Upload) sentBeforeResponse() bool { return u == nil || u.ended() && u.sent && !u.early }

func (u *Upload) await(c *clientConn) {
	if !u.ended() {
		u.answered.Store(true)
		c.SetWriteDeadline(time.Now().Add(lateTime))
		<-u.done
		c.SetWriteDeadline(time.Time{})
	}
}

// explain returns the failure of the body if there was one, and otherwise err. u may be nil.
func (u *Upload) explain(err error) error {
	if u == nil || u.failed.Load() == nil {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUpload, *u.failed.Load())
}
