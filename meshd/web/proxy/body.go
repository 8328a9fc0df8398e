package proxy

import (
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/web/proxy/replay"
	"github.com/meshd/meshd/meshd/web/route"
)

// streams reports whether the request is a stream of gRPC or Connect, whose client may be silent for any time. Keep-alive probes
// detect a client that is gone.
func (x *exchange) streams() bool {
	r, protocol := x.request, x.target.Protocol
	if r.ProtoMajor == 1 || r.ContentLength >= 0 || protocol == route.HTTP || protocol == route.Proxy {
		return false
	}
	kind := r.Header.Get("Content-Type")
	return strings.HasPrefix(kind, "application/grpc") || strings.HasPrefix(kind, "application/connect+")
}

// stallTimeoutBody is a request body whose reads time out.
type stallTimeoutBody struct {
	io.ReadCloser
	watch *stallWatch
	limit time.Duration
}

// Read implements io.Reader.
func (b *stallTimeoutBody) Read(into []byte) (int, error) {
	b.watch.setReadDeadline(time.Now().Add(b.limit))
	n, err := b.ReadCloser.Read(into)
	// HTTP/2 also enforces a deadline between reads, when it is the task that is slow. HTTP/1 needs it until the end, because the
	// server reads what is left of a body before it responds.
	if err == io.EOF || b.watch.timer != nil {
		b.watch.setReadDeadline(time.Time{})
	}
	return n, err
}

// replayable returns the request's body for several attempts. Clients from outside get less memory.
func (x *exchange) replayable(out *http.Request) *replay.Body {
	const ofCall, ofRoute = 256 << 10, 16 << 10
	b := &replay.Body{From: x.request.Body, Interrupt: x.request.ProtoMajor > 1, Trailer: out.Trailer}
	if x.call != nil {
		b.Limit, b.Trailer = ofCall, x.request.Trailer
	} else if x.streams() {
		b.Limit = ofRoute
	}
	return b
}
