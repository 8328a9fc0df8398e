package http1

import (
	"bytes"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Body is a request or response body that is completely in memory.
type Body struct {
	bytes.Reader
	Bytes []byte
}

// Close implements io.Closer.
func (*Body) Close() error { return nil }

// request returns the next request. If the fast path cannot serve it, request returns nil and the bytes read so far.
func (in *input) request() (*http.Request, []byte) {
	defer in.free()
	there, _ := in.buffer.Peek(in.buffer.Buffered())
	read := bytes.Clone(there)
	end := []byte("\r\n\r\n")
	head := bytes.Index(read, end) + len(end)
	if head < len(end) {
		return nil, read
	}
	r, err := http.ReadRequest(in.buffer)
	// The header must end where expected: net/http also accepts a bare \n as the empty line.
	if err != nil || len(read)-in.buffer.Buffered() != head || !fitsFastPath(r) {
		return nil, read
	}
	if r.ContentLength > 0 {
		body := read[head:]
		if int64(len(body)) < r.ContentLength {
			return nil, read
		}
		n, _ := in.buffer.Discard(int(r.ContentLength))
		r.Body = &Body{*bytes.NewReader(body[:n]), body[:n]}
	}
	in.posted = r.Method == http.MethodPost
	return r, nil
}

// fitsFastPath reports whether a request is valid and suitable for the fast path. It adds the checks that net/http's server makes but
// http.ReadRequest does not.
func fitsFastPath(r *http.Request) bool {
	if r.ProtoMajor != 1 || r.ProtoMinor != 1 || r.ContentLength < 0 || !strings.HasPrefix(r.RequestURI, "/") || r.Method == http.MethodConnect ||
		r.Host == "" || !httpguts.ValidHostHeader(r.Host) {
		return false
	}
	for name, values := range r.Header {
		if name == "Expect" || name == "Upgrade" || !httpguts.ValidHeaderFieldName(name) {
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
