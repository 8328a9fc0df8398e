package engine

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/api/wire"
)

// bufferSize is that of the buffers for bodies, in bytes. Archives and images pass in few system calls.
const bufferSize = 128 << 10

// lastRead limits the wait for a client that has paused its upload.
const lastRead = time.Second

// direct sends each request of a client on a connection of its own, so that the engine sees what it would see of the client. Unlike
// http.Transport, it returns the response also if the engine has closed the connection before the end of an upload.
type direct struct {
	dial func(context.Context) (*net.UnixConn, error)
}

// RoundTrip implements http.RoundTripper.
func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	conn, err := d.dial(r.Context())
	if err != nil {
		return nil, err
	}
	sent := make(chan struct{})
	body := &exchange{conn: conn, sent: sent}
	body.stops = append(body.stops, context.AfterFunc(r.Context(), func() { _ = conn.Close() }))
	go func() {
		defer close(sent)
		writeRequest(conn, r)
	}()
	in := bufio.NewReader(conn)
	res, err := http.ReadResponse(in, r)
	for err == nil && res.StatusCode == http.StatusContinue { // the client has got its own
		res, err = http.ReadResponse(in, r)
	}
	if err != nil {
		_ = body.Close()
		return nil, err
	}
	body.from, res.Body = res.Body, body
	if res.StatusCode == http.StatusSwitchingProtocols {
		<-sent
		body.from = in
		return res, nil
	}
	if isEndless(r) {
		body.stops = append(body.stops, wire.AfterHalfClose(r.Context(), func() {
			<-sent
			_ = conn.CloseWrite()
		}))
	}
	return res, nil
}

var endless = regexp.MustCompile(`^(/v[\d.]+)?/(events|containers/.+/(stats|wait))$`)

// isEndless reports whether a response may last until the client closes its half. Of other requests, the engine is not told that: it would
// cut their responses short, or not, by chance.
func isEndless(r *http.Request) bool {
	return endless.MatchString(r.URL.Path) || wire.IsSet(r, "follow")
}

// writeRequest sends a request. If the client's body breaks off, so does the one that the engine gets, and its response says so.
func writeRequest(conn *net.UnixConn, r *http.Request) {
	out := bufio.NewWriter(conn)
	if r.ContentLength < 0 {
		out = bufio.NewWriterSize(conn, bufferSize) // a chunk and its size leave together
	}
	err := r.Write(out)
	if out.Flush() != nil || err != nil {
		_ = conn.CloseWrite()
	}
}

// exchange is the body of a response, and owns the connection. After an upgrade, it can also be written to.
type exchange struct {
	conn  *net.UnixConn
	from  io.Reader
	stops []func() bool
	// sent is closed when nothing reads the body of the request any more.
	sent <-chan struct{}
}

// Read implements io.Reader.
func (x *exchange) Read(into []byte) (int, error) { return x.from.Read(into) }

// Write implements io.Writer.
func (x *exchange) Write(data []byte) (int, error) { return x.conn.Write(data) }

// CloseWrite closes the sending side of the connection.
func (x *exchange) CloseWrite() error { return x.conn.CloseWrite() }

// Close implements io.Closer.
func (x *exchange) Close() error {
	for _, stop := range x.stops {
		stop()
	}
	err := x.conn.Close()
	// net/http gives a client that still uploads time to read the response, but not if the handler ends during a read of the body.
	select {
	case <-x.sent:
	case <-time.After(lastRead):
	}
	return err
}

// buffers implements httputil.BufferPool.
type buffers struct{ pool sync.Pool }

// Get implements httputil.BufferPool.
func (b *buffers) Get() []byte {
	if buffer, ok := b.pool.Get().(*[bufferSize]byte); ok {
		return buffer[:]
	}
	return make([]byte, bufferSize)
}

// Put implements httputil.BufferPool.
func (b *buffers) Put(buffer []byte) { b.pool.Put((*[bufferSize]byte)(buffer)) }
