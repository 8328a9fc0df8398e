package proxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/textproto"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/meshd/web/http1"
	"github.com/meshd/meshd/meshd/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/web/route"
)

// This file has the fast paths for forwarding: buffered requests to tasks with plain HTTP/1.1, and HTTP/2 requests to tasks with plain
// HTTP/2. httputil.ReverseProxy handles the rest.

// simple reports whether relay can forward the request.
func (x *exchange) simple() bool {
	return x.request.ContentLength == int64(len(x.body)) && len(x.request.Header["Upgrade"]) == 0 && x.target.Protocol == route.HTTP
}

// relay serializes a request for the task, without a second http.Request, and writes the response to the client.
func (x *exchange) relay() {
	buffer := buffers{}.Get()
	x.message = &upstream.Message{Text: x.appendMessage(buffer[:0]), Early: x.forward1xx}
	res, err := x.RoundTrip(x.request)
	buffers{}.Put(buffer)
	x.message = nil
	if err != nil {
		x.errorPage(err)
		return
	}
	if body, ok := res.Body.(*upstream.Body); ok {
		body.Release = x.watchAdmission(body.Abort)
	}
	x.respond(res)
}

// relayStream forwards an HTTP/2 stream. ReverseProxy would copy all header values twice, and flush with a timer.
func (x *exchange) relayStream() {
	ctx, abort := context.WithCancel(x.request.Context())
	defer abort()
	defer x.watchAdmission(abort)()
	early := &earlyResponses{to: x}
	res, err := x.RoundTrip(x.streamRequest(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: early.forward})))
	early.end()
	if err != nil {
		x.errorPage(err)
		return
	}
	x.respond(res)
}

// streamRequest returns the request for the task. It shares the values of the headers.
func (x *exchange) streamRequest(ctx context.Context) *http.Request {
	out := x.request.WithContext(ctx)
	out.URL, out.Header = new(*out.URL), maps.Clone(out.Header)
	// The server has refused the other hop-by-hop headers.
	delete(out.Header, "Proxy-Authenticate")
	delete(out.Header, "Proxy-Authorization")
	if out.Header["User-Agent"] == nil {
		out.Header["User-Agent"] = nil // or the transport adds its own
	}
	if out.ContentLength == 0 {
		out.Body = nil
	}
	x.rewrite(&httputil.ProxyRequest{In: x.request, Out: out})
	return out
}

// earlyResponses forwards 1xx responses, which a transport may still report after a cancelled round trip has returned.
type earlyResponses struct {
	mu sync.Mutex
	to *exchange // nil after end
}

func (e *earlyResponses) forward(status int, h textproto.MIMEHeader) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.to != nil {
		e.to.forward1xx(status, http.Header(h))
	}
	return nil
}

func (e *earlyResponses) end() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.to = nil
}

// respond writes a task's response to the client.
func (x *exchange) respond(res *http.Response) {
	removeHops(res.Header)
	_ = x.modifyResponse(res) // never fails
	h := x.Header()
	for name, values := range res.Header {
		if h[name] != nil {
			values = append(h[name], values...)
		}
		h[name] = values
	}
	for name := range res.Trailer {
		h.Add("Trailer", name)
	}
	x.WriteHeader(res.StatusCode)
	if res.Body == http.NoBody {
		return
	}
	var err error
	if whole, ok := res.Body.(*http1.Body); ok {
		_, err = x.Write(whole.Bytes)
	} else {
		err = x.copyBody(res)
		res.Body.Close()
	}
	if err != nil {
		panic(http.ErrAbortHandler) // the client must not mistake a truncated body for a complete one
	}
	if len(res.Trailer) > 0 {
		_ = x.FlushError() // forces chunked encoding, which HTTP/1.1 trailers require
		for name, values := range res.Trailer {
			h[http.TrailerPrefix+name] = values
		}
	}
}

// minSpliceSize is the minimum length of a body that is spliced in the kernel instead of being copied through this process.
const minSpliceSize = 64 << 10

// copyBody copies a response body to the client. A body of unknown length is flushed as it arrives.
func (x *exchange) copyBody(res *http.Response) error {
	from, direct := res.Body.(*upstream.Body)
	if to, ok := x.ResponseWriter.(io.ReaderFrom); ok && direct && x.request.TLS == nil && res.ContentLength >= minSpliceSize {
		n, err := from.SpliceTo(to, res.ContentLength)
		x.written += n
		x.undelivered = err != nil && !errors.Is(err, io.ErrUnexpectedEOF) // splice does not tell which side has failed
		return err
	}
	buffer := buffers{}.Get()
	defer buffers{}.Put(buffer)
	stream := res.ContentLength < 0
	if stream && (!direct || from.Buffered() == 0) {
		if err := x.FlushError(); err != nil {
			return err
		}
	}
	for {
		n, err := res.Body.Read(buffer)
		if n > 0 {
			if _, werr := x.Write(buffer[:n]); werr != nil {
				return werr
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if stream && (!direct || !from.Complete()) {
			if err := x.FlushError(); err != nil {
				return err
			}
		}
	}
}

// forward1xx forwards a 1xx response to the client.
func (x *exchange) forward1xx(status int, early http.Header) {
	h := x.Header()
	final := maps.Clone(h)
	maps.Copy(h, early)
	x.WriteHeader(status)
	clear(h)
	maps.Copy(h, final)
}

// appendMessage appends the serialized request for the task to b.
func (x *exchange) appendMessage(b []byte) []byte {
	r, u := x.request, x.taskURL
	b = append(append(b, r.Method...), ' ')
	b = append(append(b, u.RequestURI()...), " HTTP/1.1\r\n"...)
	b = appendHeader(b, "Host", x.taskHost)
	if len(x.body) > 0 || r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodPatch {
		b = appendHeader(b, "Content-Length", strconv.Itoa(len(x.body)))
	}
	hops := r.Header["Connection"]
	for name, values := range r.Header {
		if hop(name) || x.replaces(name) || name == "Host" || name == "Content-Length" || len(hops) > 0 && httpguts.HeaderValuesContainsToken(hops, name) {
			continue
		}
		for _, value := range values {
			b = appendHeader(b, name, value)
		}
	}
	if httpguts.HeaderValuesContainsToken(r.Header["Te"], "trailers") {
		b = appendHeader(b, "Te", "trailers")
	}
	for _, h := range x.ownHeaders() {
		b = appendHeader(b, h.Name, h.Value)
	}
	return append(append(b, "\r\n"...), x.body...)
}

// appendHeader appends a header line. It drops values with CR or LF, which could inject headers or requests. The servers already
// reject such values.
func appendHeader(b []byte, name, value string) []byte {
	if strings.IndexByte(value, '\r') >= 0 || strings.IndexByte(value, '\n') >= 0 {
		return b
	}
	return append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
}

// hop reports whether name is a hop-by-hop header.
func hop(name string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
		return true
	}
	return false
}

// removeHops removes the hop-by-hop headers from a response.
func removeHops(h http.Header) {
	hops := h["Connection"]
	for name := range h {
		if hop(name) || len(hops) > 0 && httpguts.HeaderValuesContainsToken(hops, name) {
			delete(h, name)
		}
	}
}
