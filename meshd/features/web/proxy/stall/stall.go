// Package stall ends requests whose client stops sending a body or reading the response.
package stall

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// Time is how long a client may stall while it sends a request body or reads a response.
	Time = 60 * time.Second
	// StreamTime is the write deadline of an HTTP/2 stream, counted from the last check by Watch. It leaves at least Time for the end of a
	// response.
	StreamTime = 2 * Time
)

// Watch aborts a request whose client stops reading the response for Time. HTTP/1 does not need it, because the kernel
// enforces the limit (TCP_USER_TIMEOUT). HTTP/2 and HTTP/3 clients can keep the connection alive while they block one stream by flow
// control.
type Watch struct {
	response http.ResponseWriter
	timer    *time.Timer
	stalled  atomic.Bool

	mu      sync.Mutex
	writing time.Time // start of the write in progress, or zero
	ended   bool      // whether the handler has returned, after which response must not be used
}

// Begin is called before the handler, with the major version of HTTP.
func (w *Watch) Begin(response http.ResponseWriter, protocol int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.response = response
	if protocol > 1 {
		w.timer = time.AfterFunc(Time, w.check)
	}
}

// End is called after the handler. The client then has another Time to read the rest of the response.
func (w *Watch) End(protocol int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	if w.timer != nil {
		w.timer.Stop()
	}
	if protocol > 2 { // HTTP/2 streams already have a deadline (StreamTime)
		_ = http.NewResponseController(w.response).SetWriteDeadline(time.Now().Add(Time))
	}
}

// Note takes the result of a read from the client, or of a write to it.
func (w *Watch) Note(err error) {
	if err != nil && (errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.ETIMEDOUT)) {
		w.stalled.Store(true)
	}
}

// Stalled reports whether a read or a write has timed out.
func (w *Watch) Stalled() bool { return w.stalled.Load() }

// setReadDeadline sets the deadline of the request body. A transport may still read the body after the handler has returned, when
// the HTTP/2 server would panic at this call.
func (w *Watch) setReadDeadline(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended {
		_ = http.NewResponseController(w.response).SetReadDeadline(at)
	}
}

// Write calls f, which writes part of the response, and tracks how long it blocks.
func (w *Watch) Write(f func()) {
	if w.timer == nil {
		f()
		return
	}
	w.mark(time.Now())
	f()
	w.mark(time.Time{})
}

func (w *Watch) mark(writing time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing = writing
}

// check aborts a write that has been blocked for Time. Otherwise it extends the stream's deadline, so that a response can
// take as long as it needs.
func (w *Watch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return
	}
	next := Time
	if !w.writing.IsZero() {
		next -= time.Since(w.writing)
	}
	if next <= 0 {
		w.stalled.Store(true)
		_ = http.NewResponseController(w.response).SetWriteDeadline(time.Unix(1, 0))
		return
	}
	_ = http.NewResponseController(w.response).SetWriteDeadline(time.Now().Add(StreamTime))
	w.timer.Reset(next)
}

// Limit returns a request body whose reads time out.
func (w *Watch) Limit(body io.ReadCloser, limit time.Duration) io.ReadCloser {
	return &limitedBody{body, w, limit}
}

type limitedBody struct {
	io.ReadCloser
	watch *Watch
	limit time.Duration
}

// Read implements io.Reader.
func (b *limitedBody) Read(into []byte) (int, error) {
	b.watch.setReadDeadline(time.Now().Add(b.limit))
	n, err := b.ReadCloser.Read(into)
	b.watch.Note(err)
	// HTTP/2 also enforces a deadline between reads, when it is the task that is slow.
	if err == io.EOF || b.watch.timer != nil {
		b.watch.setReadDeadline(time.Time{})
	}
	return n, err
}
