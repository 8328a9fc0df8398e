package proxy

import (
	"bufio"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/web/route"
)

// exchange is a request and its response.
type exchange struct {
	http.ResponseWriter
	proxy     *Proxy
	view      *view
	request   *http.Request
	start     time.Time
	client    netip.Addr
	secure    bool   // whether the client uses HTTPS
	port      string // the port that a trusted proxy reports, or empty
	host      string
	user      string
	target    *target
	caller    *web.Caller       // nil unless the request is a call between services
	call      *call             // set along with caller
	backend   *backend          // the last backend that was tried
	cookie    string            // sticky session cookie
	body      []byte            // the request body, if it is fully buffered
	message   *upstream.Message // what relay sends, or nil
	responded bool              // whether backend responded
	stall     stallWatch
	hijacked  net.Conn // the connection after a protocol upgrade
	status    int
	written   int64

	waiting time.Time // since when it waits for a task, or zero
	login   bool      // whether it is the proxy's own request to an authentication server

	site        string        // the host name of the route, which may be a wildcard
	latency     time.Duration // until the response began, or zero
	aborted     bool          // whether the response was broken off
	undelivered bool          // whether a write to the client failed

	taskHost    string // the Host header for the task
	taskURL     *url.URL
	extra       []route.Header // for the task, from the route and its authentication
	authCookies []string       // for the client, from the authentication server
}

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
	x.stall.write(func() { n, err = x.ResponseWriter.Write(data) })
	x.written += int64(n)
	x.undelivered = err != nil
	return n, err
}

// FlushError sends buffered data. It is called by http.ResponseController.
func (x *exchange) FlushError() (err error) {
	x.stall.write(func() { err = http.NewResponseController(x.ResponseWriter).Flush() })
	x.undelivered = x.undelivered || err != nil
	return err
}

// Hijack implements http.Hijacker.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(x.ResponseWriter).Hijack()
	x.hijacked, x.latency = conn, time.Since(x.start)
	return conn, buffered, err
}
