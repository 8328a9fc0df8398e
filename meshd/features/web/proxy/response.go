package proxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing/route"
)

// respond writes a task's response to the client.
func (x *exchange) respond(res *http.Response) {
	if tunnel, ok := res.Body.(*upstream.Tunnel); ok {
		x.join(res, tunnel)
		return
	}
	from, _ := res.Body.(*upstream.Body)
	x.removeHops(res.Header)
	x.modifyResponse(res)
	defer res.Body.Close()
	h := x.Header()
	h["Date"] = nil // or the server adds one
	for name, values := range res.Header {
		if h[name] != nil {
			values = append(h[name], values...)
		}
		h[name] = values
	}
	for name := range res.Trailer {
		h.Add("Trailer", name)
	}
	x.spellLike(x.head)
	x.WriteHeader(res.StatusCode)
	var err error
	if whole, ok := res.Body.(*http1.Body); ok {
		_, err = x.Write(whole.Bytes)
	} else if res.Body != http.NoBody {
		err = x.copyBody(res, from)
	}
	if err != nil {
		x.breakOff(err)
		return
	}
	for name, values := range res.Trailer {
		if values != nil { // with a trailer that was only announced, the server of HTTP/2 would never end the stream
			h[http.TrailerPrefix+name] = values
		}
	}
	if from != nil {
		x.spellLike(from.TrailerHead)
		x.finishUpload(from)
	}
}

// spellLike makes the next header or trailer for the client look like the task's.
func (x *exchange) spellLike(head http1.Head) {
	if x.plain != nil {
		x.plain.Like = head
	}
}

// finishUpload passes on the rest of the request's body after the response.
func (x *exchange) finishUpload(from *upstream.Body) {
	if x.plain != nil {
		x.plain.End()
	} else if x.status >= http.StatusMultipleChoices { // a stream ends only with its handler, and a refused client may wait for that
		return
	} else if from.Uploads() {
		_ = x.FlushError()
	}
	from.AwaitUpload()
}

// breakOff ends a response so that the client does not mistake it for a complete one.
func (x *exchange) breakOff(err error) {
	if !x.isGRPC() || x.undelivered || x.left() {
		panic(http.ErrAbortHandler)
	}
	grpcStatusOfBreak(err, x.expired()).Set(x.Header(), http.TrailerPrefix)
}

// join connects the client to a task that has switched to another protocol.
func (x *exchange) join(res *http.Response, task *upstream.Tunnel) {
	defer task.Close()
	defer context.AfterFunc(x.request.Context(), func() { task.Close() })()
	if chosen := res.Header.Get("Upgrade"); chosen == "" || !httpguts.HeaderValuesContainsToken(x.request.Header["Upgrade"], chosen) {
		x.page(http.StatusBadGateway, "The service has switched to a protocol that the client did not ask for.")
		return
	}
	if x.call == nil {
		delete(res.Header, "Alt-Svc")
	}
	maps.Copy(x.Header(), res.Header)
	x.status, x.latency = res.StatusCode, time.Since(x.start)
	x.spellLike(x.head)
	if client, err := x.plain.Switch(); err == nil {
		task.Join(client)
	}
}

// modifyResponse adjusts a task's response: it sets the route's headers and the sticky cookie, and applies compression.
func (x *exchange) modifyResponse(res *http.Response) {
	x.editResponse(res.Header)
	if x.target.Sticky && x.cookie != x.backend.cookie {
		path := x.target.Path
		if path == "" || x.target.Match == route.Prefix {
			path = "/"
		}
		c := http.Cookie{Name: stickyCookie, Value: x.backend.cookie, Path: path, HttpOnly: true, Secure: x.secure, SameSite: http.SameSiteLaxMode}
		res.Header.Add("Set-Cookie", c.String())
	}
	if x.target.Compress {
		compressResponse(x.request, res)
	}
}

const bufferSize = 32 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// copyBody copies a response body to the client. What has arrived is flushed before the proxy waits for more. from is nil unless the task
// speaks HTTP/1.
func (x *exchange) copyBody(res *http.Response, from *upstream.Body) error {
	if from != nil {
		if res.Body == io.ReadCloser(from) && from.CanSplice() && x.plain != nil && x.request.TLS == nil {
			n, err := from.SpliceTo(x.plain)
			x.written += n
			x.undelivered = err != nil && !errors.Is(err, io.ErrUnexpectedEOF) // splice does not tell which side has failed
			return err
		}
		from.BeforeWait(func() { _ = x.FlushError() }) // the next write fails too
	}
	buffer := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buffer)
	for {
		if from == nil && x.written != res.ContentLength {
			if err := x.FlushError(); err != nil {
				return err
			}
		}
		n, err := res.Body.Read(buffer[:])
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
	}
}

// forward1xx forwards a 1xx response to the client.
func (x *exchange) forward1xx(status int, early http.Header, head http1.Head) {
	x.removeHops(early)
	h := x.Header()
	final := maps.Clone(h)
	maps.Copy(h, early)
	x.spellLike(head)
	x.WriteHeader(status)
	x.spellLike("")
	clear(h)
	maps.Copy(h, final)
}

// removeHops removes the fields that concern only the connection to the task.
func (x *exchange) removeHops(h http.Header) {
	listed := h["Connection"]
	for name := range h {
		if x.isHop(name, listed) || name == "Alt-Svc" && x.call == nil { // it would advertise the task's own ports
			delete(h, name)
		}
	}
}

// isHop reports whether a field concerns only one connection. listed are the values of the field Connection.
func (x *exchange) isHop(name string, listed []string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
		return true
	case "Proxy-Authenticate", "Proxy-Authorization": // a called service may be a forward proxy
		return x.call == nil
	case "Host", "Content-Length":
		return false
	}
	return len(listed) > 0 && httpguts.HeaderValuesContainsToken(listed, name)
}
