package proxy

import (
	"errors"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/replay"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing/route"
)

// send makes one attempt with x.backend, which must have admitted it, on a connection of pool. On success, the caller must decrement
// active when the response is complete.
func (x *exchange) send(pool *backend, r *http.Request) (res *http.Response, err error) {
	b := x.backend
	b.active.Add(1)
	switch {
	case x.login:
		res, err = pool.ask(r)
	case x.upgrade || !pool.triesHTTP2():
		res, err = x.sendHTTP1(pool, r)
	default:
		if !pool.grpc.Load() && x.isGRPC() {
			pool.grpc.Store(true)
		}
		if res, err = x.sendHTTP2(pool, r); errors.Is(err, errOnlyHTTP1) {
			res, err = x.sendHTTP1(pool, r)
		}
	}
	b.awaitingHeader.Add(-1)
	if err != nil {
		b.active.Add(-1)
	} else if b.failing.Load() != 0 {
		b.failing.Store(0)
	}
	return res, err
}

func (x *exchange) sendHTTP1(pool *backend, r *http.Request) (*http.Response, error) {
	buffer := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buffer)
	m := &upstream.Message{Text: x.appendHead(buffer[:0]), Upgrade: x.upgrade, From: x.peer(), Early: x.forward1xx}
	if whole, ok := x.request.Body.(*http1.Body); ok {
		m.Text = append(m.Text, whole.Bytes...)
	} else if r.ContentLength != 0 {
		m.Upload = &upstream.Upload{Body: r.Body, Length: r.ContentLength, End: x.appendLastChunk}
	}
	res, err := pool.client.RoundTrip(r, m)
	x.head = m.Response
	return res, err
}

// appendHead appends the head of the request for the task. Its fields keep their order and spelling.
func (x *exchange) appendHead(b []byte) []byte {
	r, h := x.request, x.request.Header
	like := http1.Head("Host:\n") // servers expect it first
	if x.plain != nil {
		like = x.plain.Request
	}
	h["Host"] = []string{x.taskHost}
	takesBody := r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodPatch
	if r.ContentLength < 0 {
		delete(h, "Content-Length")
	} else if r.ContentLength > 0 || h["Content-Length"] != nil || takesBody && x.plain == nil {
		h["Content-Length"] = []string{strconv.FormatInt(r.ContentLength, 10)} // whatever a client or a rule has made of it
	}
	b = append(append(append(append(b, r.Method...), ' '), x.taskPath...), " HTTP/1.1\r\n"...)
	listed := h["Connection"]
	b = like.AppendFields(b, h, func(name string) bool {
		return (x.isHop(name, listed) || x.replaces(name)) && (name != "Upgrade" || !x.upgrade)
	})
	for _, own := range x.ownHeaders() {
		b = http1.AppendField(b, own.Name, own.Value)
	}
	if httpguts.HeaderValuesContainsToken(h["Te"], "trailers") {
		b = append(b, "Te: trailers\r\n"...)
	}
	if r.ContentLength < 0 {
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		for name := range x.trailer() {
			b = http1.AppendField(b, "Trailer", name)
		}
	}
	if x.upgrade {
		b = append(b, "Connection: Upgrade\r\n"...)
	} else if x.target.Protocol == route.Proxy {
		b = append(b, "Connection: close\r\n"...)
	}
	return append(b, "\r\n"...)
}

func (x *exchange) appendLastChunk(b []byte) []byte {
	var like http1.Head
	if x.plain != nil {
		like = x.plain.RequestTrailer()
	}
	return like.AppendLastChunk(b, x.trailer())
}

func (x *exchange) sendHTTP2(pool *backend, r *http.Request) (*http.Response, error) {
	out := r         // replay has made a copy if there is a body
	if !x.isGRPC() { // which has no 1xx responses
		early := &earlyResponses{to: x}
		defer early.end()
		out = r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{Got1xxResponse: early.forward}))
	} else if r.ContentLength == 0 {
		out = new(*r)
	}
	out.Host, out.Close, out.URL, out.Header = x.taskHost, false, new(*x.taskURL), x.streamHeader()
	out.URL.Scheme, out.URL.Host = pool.scheme(), anyTask
	if strings.HasPrefix(x.taskPath, "//") { // package url would take it for a host
		keepEscapes(out.URL)
	} else if strings.HasPrefix(x.taskPath, "/") {
		out.URL.Opaque, _, _ = strings.Cut(x.taskPath, "?") // or the path would be escaped anew
	}
	if out.ContentLength == 0 {
		out.Body = nil
	}
	x.head = ""
	return pool.streams.RoundTrip(out)
}

// anyTask is the host in the URLs for a backend, which has only one address.
const anyTask = "task:0"

// streamHeader returns the header for a task that speaks HTTP/2. For a call it changes the client's own, which nothing else needs.
func (x *exchange) streamHeader() http.Header {
	h := x.request.Header
	if x.call == nil {
		h = maps.Clone(h)
	} else if x.rewritten {
		return h
	}
	x.rewritten = true
	own := x.ownHeaders()
	listed, trailers := h["Connection"], h["Te"]
	maps.DeleteFunc(h, func(name string, _ []string) bool { return x.isHop(name, listed) || x.replaces(name) })
	if httpguts.HeaderValuesContainsToken(trailers, "trailers") {
		h["Te"] = onlyTrailers
	}
	if h["User-Agent"] == nil {
		h["User-Agent"] = nil // or the transport adds its own
	}
	setHeaders(h, own)
	return h
}

var onlyTrailers = []string{"trailers"}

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

// replayable returns the request's body for several attempts. Clients from outside get less memory.
func (x *exchange) replayable() *replay.Body {
	const ofCall, ofRoute = 256 << 10, 16 << 10
	b := &replay.Body{From: x.request.Body, Interrupt: x.request.ProtoMajor > 1}
	if x.request.Trailer != nil {
		b.Trailer = x.trailer
	}
	if x.call != nil {
		b.Limit = ofCall
	} else if x.streams() {
		b.Limit = ofRoute
	}
	return b
}

// trailer returns those fields of the request's trailer that the task may get. Some servers take them for headers.
func (x *exchange) trailer() http.Header {
	fields := maps.Clone(x.request.Trailer)
	maps.DeleteFunc(fields, func(name string, _ []string) bool { return x.replaces(name) || x.withholds(name) })
	return fields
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
		e.to.forward1xx(status, http.Header(h), "")
	}
	return nil
}

func (e *earlyResponses) end() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.to = nil
}
