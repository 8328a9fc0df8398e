package proxy

import (
	"errors"
	"net/http"
	"os"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// overLimit counts a request that a limit has affected. value is the number that was exceeded, or zero.
func (x *exchange) overLimit(limit string, value int) {
	x.proxy.limits.Add(overlimit.Event{Limit: limit, Value: value, Service: x.target.service.Name, Client: x.client})
}

// headerSize returns about the size that the headers of a request would have in HTTP/1.
func headerSize(r *http.Request) int {
	size := len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value) + len(": \r\n")
		}
	}
	return size
}

// refuseHeaders responds to a request whose headers are too large.
func (x *exchange) refuseHeaders() {
	clear(x.request.Header) // the request stays in memory until the client reads the response
	x.proxy.limits.Add(overlimit.Event{Limit: overlimit.HTTPHeaderSize, Value: maxHeader, Client: x.client})
	x.page(http.StatusRequestHeaderFieldsTooLarge, "The headers of the request are too large. Deleting the cookies of this site may help.")
}

// countUnreadable counts a connection whose handshake or request of HTTP/1 could not be read, if a limit is the reason.
func (p *Proxy) countUnreadable(from string, err error) {
	client := clients.ParsePort(from).Addr()
	switch {
	case errors.Is(err, http1.ErrLongHead):
		p.limits.Add(overlimit.Event{Limit: overlimit.HTTPHeaderSize, Value: maxHeader, Client: client})
	case errors.Is(err, os.ErrDeadlineExceeded):
		p.limits.Add(overlimit.Event{Limit: overlimit.HTTPHeaderTime, Client: client})
	}
}
