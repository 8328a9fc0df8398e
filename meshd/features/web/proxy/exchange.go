package proxy

import (
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/stall"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
)

// exchange is a request and its response.
type exchange struct {
	http.ResponseWriter
	plain     *http1.Response // the same writer, or nil if the client does not speak HTTP/1
	proxy     *Proxy
	view      *view
	request   *http.Request
	start     time.Time
	client    netip.Addr
	secure    bool   // whether the client uses HTTPS
	proxied   bool   // whether a trusted proxy has sent the request
	port      string // the port that a trusted proxy reports, or empty
	host      string
	user      string
	target    *target
	caller    *routing.Caller // nil unless the request is a call between services
	call      *call           // set along with caller
	backend   *backend        // the last backend that was tried
	cookie    string          // sticky session cookie
	head      http1.Head      // of the response, if backend speaks HTTP/1
	responded bool            // whether backend responded
	stall     stall.Watch
	status    int
	written   int64

	waiting time.Time // since when it waits for a task, or zero
	login   bool      // whether it is the proxy's own request to an authentication server

	lookalikes  []*target     // the other routes whose restrictions the request has passed
	site        string        // the host name of the route, which may be a wildcard
	unreached   bool          // whether it has waited for a task that did not accept the connection
	latency     time.Duration // until the response began, or zero
	unserved    bool          // whether there was no task or no certificate
	refused     bool          // whether the last task refused the connection
	aborted     bool          // whether the response was broken off
	undelivered bool          // whether a write to the client failed

	taskHost    string // the Host header for the task
	taskURL     *url.URL
	taskPath    string         // the request target for the task, with its query
	rewritten   bool           // whether streamHeader has been called
	upgrade     bool           // whether the task is asked for another protocol
	extra       []route.Header // for the task, from the route and its authentication
	authCookies []string       // for the client, from the authentication server
}

func newExchange(p *Proxy, w http.ResponseWriter, r *http.Request) *exchange {
	x := &exchange{ResponseWriter: w, proxy: p, request: r, view: p.view.Load(), start: time.Now()}
	x.plain, _ = w.(*http1.Response)
	return x
}

// peer returns the client's connection, or nil if it does not speak HTTP/1.
func (x *exchange) peer() *http1.Peer {
	if x.plain == nil {
		return nil
	}
	return x.plain.Peer()
}

// left reports whether the client does not wait any more. One that has closed its sending side may, but a task can take that for leaving.
func (x *exchange) left() bool { return x.request.Context().Err() != nil || x.peer().HalfClosed() }

// Unwrap lets http.ResponseController find the server's own writer.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (x *exchange) WriteHeader(status int) {
	if x.status < http.StatusOK {
		x.status, x.latency = status, time.Since(x.start)
	}
	if h := x.Header(); status >= http.StatusOK && h["Content-Type"] == nil {
		h["Content-Type"] = nil // or the server guesses a type, which can turn an upload into a page
	}
	if h := x.Header(); x.plain == nil && status >= http.StatusOK && h["Content-Length"] == nil {
		h["Content-Length"] = nil // or the server adds one, which clients of gRPC take for metadata
	}
	if x.call != nil && status >= http.StatusOK {
		x.finishCallHeader(x.Header())
	}
	x.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (x *exchange) Write(data []byte) (n int, err error) {
	if x.status < http.StatusOK {
		x.status = http.StatusOK
	}
	x.stall.Write(func() { n, err = x.ResponseWriter.Write(data) })
	x.written += int64(n)
	x.stall.Note(err)
	x.undelivered = err != nil
	return n, err
}

// FlushError sends buffered data. It is called by http.ResponseController.
func (x *exchange) FlushError() (err error) {
	x.stall.Write(func() { err = http.NewResponseController(x.ResponseWriter).Flush() })
	x.stall.Note(err)
	x.undelivered = x.undelivered || err != nil
	return err
}
