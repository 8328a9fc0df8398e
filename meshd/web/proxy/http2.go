package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
)

// tuneHTTP2 reduces the cost of HTTP/2 on s, with or without TLS. It hooks into BaseContext, which s calls after it has set
// up HTTP/2.
//
//   - The server calls the proxy directly. Otherwise the functions in between use so much stack that each request's goroutine
//     has to grow its stack, which took 6% of the CPU time of a small response.
//   - Each stream starts with a write deadline, which stallWatch extends. Setting one at the end of each request took 3%.
func (p *Proxy) tuneHTTP2(s *http.Server) {
	settings := p.server()
	settings.WriteTimeout = streamTime
	s.BaseContext = func(net.Listener) context.Context {
		for protocol, serve := range s.TLSNextProto {
			s.TLSNextProto[protocol] = func(_ *http.Server, c *tls.Conn, std http.Handler) { serve(settings, c, &http2Handler{p, std}) }
		}
		return context.Background()
	}
}

// http2Handler handles the requests of a connection.
type http2Handler struct {
	*Proxy
	std http.Handler // provides the connection's context
}

// BaseContext returns the connection's context. net/http's HTTP/2 server calls it.
func (h *http2Handler) BaseContext() context.Context {
	return h.std.(interface{ BaseContext() context.Context }).BaseContext()
}
