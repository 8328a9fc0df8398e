package proxy

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

func (x *exchange) isGRPC() bool {
	kind, _, _ := strings.Cut(x.request.Header.Get("Content-Type"), "+")
	return x.request.ProtoMajor > 1 && kind == "application/grpc"
}

// expired reports whether the deadline of a gRPC call has passed. Its task then resets the stream.
func (x *exchange) expired() bool {
	limit, ok := grpcTimeout(x.request.Header)
	return ok && time.Since(x.start) >= limit
}

// grpcPage responds with nothing but a status.
func (x *exchange) grpcPage(s grpcStatus) {
	x.Header().Set("Content-Type", "application/grpc")
	s.Set(x.Header(), "")
	x.WriteHeader(http.StatusOK)
}

// healthWatchPath is the method with which a gRPC client follows the health of its connection.
const healthWatchPath = "/grpc.health.v1.Health/Watch"

// healthWatch is the body of a response to that method. It moves on to another task when its own begins to drain. That one is about to
// report NOT_SERVING, and the client would then fail the calls for all tasks.
type healthWatch struct {
	x       *exchange
	request []byte
	first   *http.Response // the one that the client gets
	current *http.Response
	cancel  context.CancelFunc
}

// watchHealth is like RoundTrip.
func (x *exchange) watchHealth() (*http.Response, error) {
	const limit = 4 << 10 // the request has only the name of a service
	request, err := io.ReadAll(http.MaxBytesReader(x, x.request.Body, limit))
	if err != nil {
		return nil, err
	}
	w := &healthWatch{x: x, request: request}
	if err := w.open(); err != nil {
		return nil, err
	}
	w.first = new(*w.current)
	w.first.Body = w
	return w.first, nil
}

func (w *healthWatch) open() error {
	x := w.x
	ctx, cancel := context.WithCancel(x.request.Context())
	x.request.Body = io.NopCloser(bytes.NewReader(w.request))
	res, err := x.RoundTrip(x.request.WithContext(ctx))
	if err != nil {
		cancel()
		return err
	}
	w.current, w.cancel = res, cancel
	go func(gone <-chan struct{}) {
		select {
		case <-gone:
			cancel()
		case <-ctx.Done():
		}
	}(x.backend.gone)
	return nil
}

// Read implements io.Reader. Each message has a few bytes, and arrives in one piece.
func (w *healthWatch) Read(into []byte) (int, error) {
	for {
		n, err := w.current.Body.Read(into)
		if !w.x.backend.closed.Load() || w.x.left() {
			w.first.Trailer = w.current.Trailer
			return n, err
		}
		if w.cancel(); !w.x.retry(w.current) {
			return 0, errNoTask
		}
		if err := w.open(); err != nil {
			return 0, err
		}
	}
}

// Close implements io.Closer.
func (w *healthWatch) Close() error {
	w.cancel()
	return w.current.Body.Close()
}
