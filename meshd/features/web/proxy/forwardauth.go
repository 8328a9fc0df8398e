package proxy

import (
	"context"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing/route"
)

// This file asks an authentication server about each request. The protocol is that of Traefik's ForwardAuth, which Authelia,
// Authentik and oauth2-proxy implement.

const (
	// authTime is how long an authentication server may take.
	authTime = 30 * time.Second
	// authMark is a header of requests to authentication servers outside the swarm. The proxy refuses requests that have it. If the
	// server's name led back here, the success of any wildcard or default route would admit the client.
	authMark = "Mesh-Forward-Auth"
)

// outside reaches authentication servers that are no services.
var outside = &http.Transport{
	MaxIdleConnsPerHost: upstream.MaxIdle, IdleConnTimeout: idleTime, TLSHandshakeTimeout: authTime, DisableCompression: true, MaxResponseHeaderBytes: upstream.MaxResponseHeader,
}

// authorize reports whether the route's authentication server admits the request. If not, it writes the response.
func (x *exchange) authorize() bool {
	limit := authTime
	if t := x.target.auth.target; t != nil {
		limit += t.sleep.Wait
		t.gauge.Add(1)
		defer t.gauge.Add(-1)
	}
	ctx, cancel := context.WithTimeout(x.request.Context(), limit)
	defer cancel()
	server, question := x.target.auth, x.authRequest(ctx)
	var via http.RoundTripper = outside
	ask := &exchange{proxy: x.proxy, view: x.view, request: question, start: x.start, client: x.client, target: server.target, login: true}
	if server.target != nil {
		via = ask
	} else {
		question.Header.Set(authMark, "1")
	}
	res, err := via.RoundTrip(question)
	if err == nil {
		defer res.Body.Close()
	}
	if ask.responded {
		defer ask.backend.active.Add(-1)
	}
	if err != nil || res.StatusCode < http.StatusOK {
		if server.target != nil && server.target.sleep.Wait > 0 {
			x.Header().Set("Retry-After", "5")
		}
		x.page(http.StatusServiceUnavailable, "The server that checks your login did not respond. Try again soon.")
		return false
	}
	x.removeHops(res.Header)
	if res.StatusCode >= http.StatusMultipleChoices {
		x.deny(res)
		return false
	}
	_, _ = io.CopyN(io.Discard, res.Body, bufferSize) // so that the connection can be reused
	for name, values := range res.Header {
		if server.headers.Has(name) {
			x.extra = append(x.extra, route.Header{Name: name, Value: strings.Join(values, ", ")})
		}
	}
	x.authCookies = res.Header["Set-Cookie"] // the server may have renewed the session
	return true
}

// authRequest returns the request for the authentication server. It has the client's headers and no body.
func (x *exchange) authRequest(ctx context.Context) *http.Request {
	h := x.request.Header.Clone()
	x.removeHops(h)
	if credentials := x.request.Header["Proxy-Authorization"]; credentials != nil {
		h["Proxy-Authorization"] = credentials // Authelia reads it
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return isForwardingHeader(name) || notForAuth.Has(name) || wellKnownIdentity.Has(name)
	})
	setHeaders(h, x.origin())
	setHeaders(h, x.extra)
	h.Set("X-Forwarded-Method", x.request.Method)
	h.Set("X-Forwarded-Uri", x.request.URL.RequestURI())
	server := x.target.auth
	u := *server.url
	return (&http.Request{Method: http.MethodGet, URL: &u, Host: server.host, Header: h}).WithContext(ctx)
}

// notForAuth are headers that announce a body, or that describe the original request in the protocol of nginx.
var notForAuth = route.HeaderNames{"Content-Length", "Expect", "X-Original-*"}

// deny sends the response of the authentication server to the client. It is usually a redirect to a login page.
func (x *exchange) deny(res *http.Response) {
	x.editResponse(res.Header)
	maps.Copy(x.Header(), res.Header)
	x.WriteHeader(res.StatusCode)
	if x.request.Method == http.MethodHead {
		return
	}
	if _, err := io.Copy(x, res.Body); err != nil {
		panic(http.ErrAbortHandler) // the client must not mistake a truncated body for a complete one
	}
}
