package upstream

import (
	"errors"
	"io"
	"maps"
	"net"
	"net/http"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// Body is a response body that is still arriving. It releases its connection for reuse at EOF.
type Body struct {
	http1.Stream
	// Release is called before the connection serves another request. It may be nil.
	Release func()

	client   *Client
	conn     *clientConn
	response *http.Response
	length   int64   // or -1
	upload   *Upload // nil if there is none
	keep     bool    // whether the task keeps the connection open
	ended    bool
}

// Read implements io.Reader.
func (b *Body) Read(into []byte) (int, error) {
	n, err := b.Stream.Read(into)
	if errors.Is(err, io.EOF) && b.response.Trailer == nil {
		b.response.Trailer = b.Trailer
	} else if errors.Is(err, io.EOF) {
		maps.Copy(b.response.Trailer, b.Trailer)
	}
	if err != nil && (!errors.Is(err, io.EOF) || b.upload.ended()) {
		b.end(errors.Is(err, io.EOF))
	}
	return n, err
}

// Close implements io.Closer.
func (b *Body) Close() error {
	b.end(false)
	return nil
}

// Uploads reports whether the request's body is still being sent.
func (b *Body) Uploads() bool { return !b.upload.ended() }

// AwaitUpload returns when the request's body has been sent, or the task takes no more of it. It is for the end of the response, since a
// task may respond first and read afterwards.
func (b *Body) AwaitUpload() {
	if !b.ended && b.upload != nil {
		b.upload.await(b.conn)
		b.end(true)
	}
}

// Abort closes the connection. Any goroutine may call it until Release is called.
func (b *Body) Abort() { b.conn.socket.Close() }

// BeforeWait sets a function that is called before each read that may have to wait for the task.
func (b *Body) BeforeWait(f func()) { b.conn.beforeWait = f }

// minSpliceSize is the minimum length of a body that is spliced in the kernel instead of being copied through this process.
const minSpliceSize = 64 << 10

// CanSplice reports whether SpliceTo may be called instead of Read.
func (b *Body) CanSplice() bool {
	return b.length >= minSpliceSize && b.conn.Conn == net.Conn(b.conn.socket) && b.upload.ended()
}

// SpliceTo moves the body to the client in the kernel.
func (b *Body) SpliceTo(to io.ReaderFrom) (int64, error) {
	b.conn.beforeWait = nil
	b.conn.watch()
	n, err := to.ReadFrom(io.LimitReader(b.conn.r, int64(b.conn.r.Buffered()))) // the part that arrived with the header
	if err != nil {
		return n, err
	}
	moved, err := to.ReadFrom(io.LimitReader(b.conn.socket, b.length-n))
	if n += moved; err == nil && n < b.length {
		err = io.ErrUnexpectedEOF
	}
	b.end(err == nil)
	return n, err
}

func (b *Body) end(complete bool) {
	if b.ended {
		return
	}
	b.ended = true
	if b.Release != nil {
		b.Release()
	}
	switch sound := b.conn.end() && complete && b.upload.sentBeforeResponse(); {
	case sound && b.keep:
		b.client.put(b.conn)
	case sound:
		b.conn.hangUp()
	default:
		b.conn.Close()
	}
}
