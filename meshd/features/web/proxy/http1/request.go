package http1

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"
)

// refusal is the status for an invalid request.
type refusal int

func (r refusal) Error() string { return strconv.Itoa(int(r)) + " " + http.StatusText(int(r)) }

// request reads the head of the request that has begun. The rest of it may take the given time.
func (in *input) request(limit time.Duration, maxSize int) (*http.Request, Head, error) {
	if there, _ := in.buffer.Peek(in.buffer.Buffered()); !bytes.Contains(there, []byte("\r\n\r\n")) {
		if err := in.limit(limit); err != nil {
			return nil, "", err
		}
	}
	head, err := ReadHead(in.buffer, maxSize)
	if errors.Is(err, ErrLongHead) {
		return nil, "", fmt.Errorf("%w: %w", refusal(http.StatusRequestHeaderFieldsTooLarge), err)
	} else if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", err
	}
	r, err := Parse(head, http.ReadRequest)
	switch {
	case err != nil && strings.Contains(err.Error(), "transfer encoding"): // net/http does not export the type
		return nil, head, refusal(http.StatusNotImplemented)
	case err == nil && r.ProtoMajor != 1:
		return nil, head, refusal(http.StatusHTTPVersionNotSupported)
	case err != nil || !isValid(r, head):
		return nil, head, refusal(http.StatusBadRequest)
	}
	head.Correct(r.Header)
	in.posted = r.Method == http.MethodPost
	return r, head, nil
}

// isValid makes the checks that net/http's server adds to those of http.ReadRequest.
func isValid(r *http.Request, head Head) bool {
	host, named := r.Host, true
	if host == "" || r.URL.Host != "" {
		host, named = head.Value("Host")
	}
	if !named && r.ProtoMinor > 0 && r.Method != http.MethodConnect || !httpguts.ValidHostHeader(host) {
		return false
	}
	for name, values := range r.Header {
		if !httpguts.ValidHeaderFieldName(name) {
			return false
		}
		for _, v := range values {
			if !httpguts.ValidHeaderFieldValue(v) {
				return false
			}
		}
	}
	return true
}

// rest returns the bytes that have been read ahead, and frees the buffer.
func (in *input) rest() []byte {
	if in.buffer == nil {
		return nil
	}
	defer in.free()
	return TakeBody(in.buffer, int64(in.buffer.Buffered())).Bytes
}

// attachBody sets the body of a request. It returns nil if there is none, or all of it has arrived.
func (c *conn) attachBody(r *http.Request, cancel context.CancelFunc) *requestBody {
	if r.ContentLength == 0 {
		c.in.free()
		return nil
	}
	if whole := TakeBody(c.in.buffer, r.ContentLength); whole != nil {
		r.Body = whole
		c.in.free()
		return nil
	}
	chunked := r.ContentLength < 0
	if chunked && r.Trailer == nil {
		r.Trailer = http.Header{}
	}
	b := &requestBody{stream: NewStream(c.in.buffer, r.ContentLength, chunked), conn: c, trailer: r.Trailer, cancel: cancel}
	r.Body = b
	_ = c.SetReadDeadline(time.Time{})
	return b
}

// requestBody is the body of a request that is still arriving. Another goroutine than the handler's may read it.
type requestBody struct {
	conn    *conn
	trailer http.Header
	cancel  context.CancelFunc // of the request

	ended, stopped atomic.Bool
	mu             sync.Mutex // held during a read
	stream         Stream
}

// Read implements io.Reader.
func (b *requestBody) Read(into []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := b.stream.Read(into)
	switch {
	case errors.Is(err, io.EOF) && !b.ended.Swap(true):
		maps.Copy(b.trailer, b.stream.Trailer)
		b.conn.in.free()
		b.conn.peer.begin(b.cancel)
	case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, ErrMalformed):
		b.cancel()
	}
	return n, err
}

// Close implements io.Closer. The server stops reads when the handler returns.
func (*requestBody) Close() error { return nil }

// stop ends a read in progress and prevents further ones. It reports whether the whole body has been read.
func (b *requestBody) stop() bool {
	b.stopped.Store(true)
	_ = b.conn.SetReadDeadline(time.Unix(1, 0))
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ended.Load()
}

// RequestTrailer returns the trailer of the request as it has arrived. It is valid once the body has been read to its end.
func (w *Response) RequestTrailer() Head {
	if w.body == nil {
		return ""
	}
	return w.body.stream.TrailerHead
}
