package hijack

import (
	"io"
	"net/http"
	"net/http/httputil"
	"sync/atomic"
)

// AllowDuplex prepares a proxy for one request, and returns the request to serve. The proxy must have a ModifyResponse.
//
// When a response begins, net/http's HTTP/1 server discards up to 256 KiB of the body and closes it. The backend then misses that part.
// Even with a complete body, the transport's last read may come after the close, and its error aborts the response. The server leaves
// the body alone if the connection ends after the response. EnableFullDuplex does so too, but would reuse a connection after a
// malformed body.
func AllowDuplex(proxy *httputil.ReverseProxy, r *http.Request) *http.Request {
	if r.ProtoMajor > 1 || r.ContentLength == 0 {
		return r
	}
	b, modify := &body{ReadCloser: r.Body}, proxy.ModifyResponse
	proxy.ModifyResponse = func(res *http.Response) error {
		err := modify(res)
		if res.StatusCode/100 == 2 && !b.ended.Load() { // after a refusal, nobody needs the rest
			res.Header.Set("Connection", "close")
		}
		return err
	}
	out := *r
	out.Body = b
	return &out
}

// body remembers that it has ended.
type body struct {
	io.ReadCloser
	ended atomic.Bool
}

// Read implements io.Reader.
func (b *body) Read(into []byte) (int, error) {
	if b.ended.Load() {
		return 0, io.EOF
	}
	n, err := b.ReadCloser.Read(into)
	b.ended.Store(err == io.EOF)
	return n, err
}
