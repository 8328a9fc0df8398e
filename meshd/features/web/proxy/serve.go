package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/login"
	"github.com/meshd/meshd/meshd/features/web/proxy/stall"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing/route"
)

// Limits on clients. docs/limits.md lists them, with those of the packages below.
const (
	// headerTime is how long a client may take to send the headers of a request.
	headerTime = 10 * time.Second
	// idleTime is how long a keep-alive connection may be idle. Browsers close theirs after one to five minutes.
	idleTime = 120 * time.Second
	// pingTime is the interval of pings on a silent HTTP/3 connection, which would otherwise time out with its open streams.
	pingTime = 15 * time.Second
	// maxHeader is the maximum size of a request's headers. A single cookie may be 4 KiB.
	maxHeader = 64 << 10
	// maxDecoded is the size of headers from which the servers of HTTP/2 and HTTP/3 refuse a request by themselves. They tell their
	// clients that limit, but have no way to count it. So it is higher than maxHeader, which the handler enforces and counts.
	maxDecoded = 2 * maxHeader
	// maxStreams limits concurrent requests on one HTTP/2 or HTTP/3 connection.
	maxStreams = 250
	// maxFrame is the maximum size of an HTTP/2 frame. The server allocates a whole frame even if the client sends only part of it.
	maxFrame = 16 << 10
	// maxWaiting is how many requests of a route may wait for a task.
	maxWaiting = 1000
)

// healthPath is answered for every host name, so that load balancers in front can check the node.
const healthPath = "/.well-known/mesh/health"

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := newExchange(p, w, r)
	x.findOrigin()
	if r.ProtoMajor > 1 {
		defer p.clients.End(x.client)
		if !p.clients.Begin(x.client) {
			panic(http.ErrAbortHandler) // a response would hold memory until the client reads it
		}
	}
	x.stall.Begin(w, r.ProtoMajor)
	defer x.stall.End(r.ProtoMajor)
	p.clients.Requests.Add(1)
	defer x.done()
	if (p.leaving.Load() || x.handedOver()) && r.ProtoMajor < 3 && r.Header.Get("Upgrade") == "" {
		w.Header().Set("Connection", "close") // for HTTP/2 this means GOAWAY
	}
	if p.certs.ServeChallenge(x, r) { // also over HTTPS, to which a CDN may redirect the CA
		return
	}
	if r.TLS != nil {
		p.advertise(w, r)
	}
	x.route()
}

// routable reports whether a request is valid and meant for a service. If not, it writes the response.
func (x *exchange) routable() bool {
	switch r := x.request; {
	case r.ProtoMajor > 1 && headerSize(r) > maxHeader:
		x.refuseHeaders()
	case r.Method == http.MethodOptions && r.RequestURI == "*": // addressed to the server itself
		x.WriteHeader(http.StatusOK)
	case r.Method == http.MethodConnect || r.Method == http.MethodTrace || !strings.HasPrefix(r.URL.Path, "/"):
		x.page(http.StatusMethodNotAllowed, "This kind of request is not supported.")
	case !httpguts.ValidHostHeader(r.Host) || !httpguts.ValidHeaderFieldName(r.Method) || strings.Contains(r.URL.RawQuery, " "):
		// HTTP/2 and HTTP/3 allow any text in these fields. A task would fail to parse it, or see a path other than the routed one.
		x.page(http.StatusBadRequest, "The host name, the method or the address is not valid.")
	case r.Header[authMark] != nil:
		x.page(http.StatusLoopDetected, "The address of the server that checks logins points to a swarm's proxy. The administrator has to name its service instead.")
	case r.URL.Path == healthPath:
		x.page(http.StatusOK, "This node serves requests.")
	default:
		return true
	}
	return false
}

// route finds the service for a request, checks whether the client may use it, and forwards the request.
func (x *exchange) route() {
	if !x.routable() {
		return
	}
	r := x.request
	x.host = hostOf(r.Host)
	keepEscapes(r.URL)
	at := x.view.places[x.view.table.Match(x.host, r.URL.Path)]
	var t *target
	if at != nil {
		t = at.choose(cookie(r))
	}
	if t == nil || !t.published(r) {
		if !x.view.table.HasHost(x.host) {
			x.Header().Set("Connection", "close")
		}
		x.page(http.StatusNotFound, "No service is served at this address.")
		return
	}
	if x.view.table.Crosses(x.host, r.URL) {
		x.page(http.StatusBadRequest, "Paths that cross from one route to another with .. are not supported.")
		return
	}
	x.target, x.site = t, at.Host
	t.stats.active.Add(1)
	if x.redirect(at) || !x.secured(at) || !x.admitLookalikes(at) || !x.admit(at) {
		return
	}
	var valid bool
	// An authentication server may have rules by path, and resolve .. differently from the task.
	if x.taskURL, valid = t.taskURL(r.URL); !valid || t.auth != nil && route.Climbs(r.URL.Path) {
		x.page(http.StatusBadRequest, "This path is not supported here.")
		return
	}
	if t.auth != nil && !x.authorize() || x.moved() {
		return
	}
	x.editRequest()
	x.taskPath = x.routedPath()
	_, whole := r.Body.(*http1.Body)
	if !whole && r.ContentLength != 0 && !x.streams() {
		r.Body = x.stall.Limit(r.Body, max(stall.Time, t.Timeout))
	}
	if r.ProtoMajor == 3 && r.ContentLength < 0 && upstream.SafeMethod(r.Method) {
		probeBody(r)
	}
	if r.ContentLength < 0 && t.MaxBody > 0 { // admit has checked a known length
		r.Body = http.MaxBytesReader(x, r.Body, t.MaxBody)
	}
	x.forward()
}

// choose returns the target for a request: the one that has the sticky cookie's task, or else a weighted random one.
func (at *place) choose(cookie string) *target {
	if len(at.targets) == 1 {
		return at.targets[0]
	}
	total := 0
	var chosen *target
	for _, t := range at.targets {
		if !t.available() && !t.waking() {
			continue
		}
		if cookie != "" && t.Sticky && t.has(cookie) {
			return t
		}
		if t.Weight > 0 {
			if total += t.Weight; rand.IntN(total) < t.Weight {
				chosen = t
			}
		}
	}
	if chosen == nil {
		return at.targets[0]
	}
	return chosen
}

// redirect redirects the client to the canonical host name (with or without www) and to HTTPS. It reports whether it did.
func (x *exchange) redirect(at *place) bool {
	secure, host := x.secure, x.host
	if at.Redirect != "" {
		host = at.Redirect
	}
	if !x.target.Plain && !x.target.OptionalTLS && len(x.view.state.HTTPS) > 0 && x.prefersHTTPS(at, host) {
		secure = true
	}
	if host == x.host && secure == x.secure {
		return false
	}
	scheme, port := "http", ""
	if secure {
		scheme = "https"
	}
	if secure != x.secure { // otherwise the client keeps its port, which may be that of a load balancer
		const standard = 443
		if x.view.want.HTTPSPort != standard {
			port = ":" + strconv.Itoa(x.view.want.HTTPSPort)
		}
	} else if _, own, err := net.SplitHostPort(x.request.Host); err == nil {
		port = ":" + own
	}
	x.Header().Set("Location", scheme+"://"+host+port+x.request.URL.RequestURI())
	x.WriteHeader(http.StatusPermanentRedirect)
	return true
}

// prefersHTTPS reports whether the certificate of a host is good enough to send clients there. Any is, if they need HTTPS.
func (x *exchange) prefersHTTPS(at *place, host string) bool {
	return x.proxy.certs.Trusted(host) || x.needsHTTPS(at) && x.proxy.certs.Ready(host)
}

// needsHTTPS reports whether the client may send a password or a session's cookie, so that plain HTTP needs the route's consent.
func (x *exchange) needsHTTPS(at *place) bool {
	return x.target.users != nil || x.target.auth != nil || at.public && !x.proxied
}

// secured reports whether the route can be served over the request's scheme. If not, it writes an error page.
func (x *exchange) secured(at *place) bool {
	t := x.target
	switch {
	case x.secure && t.Plain && x.request.TLS != nil: // a load balancer in front may end TLS
		x.page(http.StatusNotFound, "This address is served over HTTP only, without encryption.")
	case x.request.TLS != nil && !x.proxy.certs.Ready(x.host) && x.view.table.HasHost(x.host): // a default route has no certificate
		x.Header().Set("Retry-After", "10")
		x.unserved = true
		x.page(http.StatusServiceUnavailable, "There is no certificate for this address yet. It is being ordered, or the administrator sees with meshctl http ls what is missing.")
	case !x.secure && !t.Plain && !t.OptionalTLS && (t.users != nil || t.auth != nil):
		x.unserved = true
		x.page(http.StatusServiceUnavailable, "This address needs a password, and there is no certificate yet to protect it.")
	case !x.secure && !t.Plain && !t.OptionalTLS && x.needsHTTPS(at):
		x.unserved = true
		x.page(http.StatusServiceUnavailable, "This address is served only over HTTPS, and there is no certificate for it yet. "+
			"The administrator sees with meshctl http ls what is missing.")
	default:
		return true
	}
	return false
}

// admit enforces the route's block, allowed networks, rate limit, certificates, passwords and body size limit. If it rejects the request, it
// writes an error page and returns false.
func (x *exchange) admit(at *place) bool {
	t := x.target
	if t.Block {
		// A route may redirect some URLs and block all others.
		guarded := t.users != nil || t.ForwardAuth != "" || t.clientCA != nil || !t.allowed(at, x.client)
		if t.Redirect != nil || t.problem != "" || guarded || !x.moved() {
			x.page(http.StatusForbidden, "This address is blocked.")
		}
		return false
	}
	if t.problem != "" {
		x.page(http.StatusServiceUnavailable, "This service is not set up correctly. The administrator sees the reason with meshctl http ls.")
		return false
	}
	if !t.allowed(at, x.client) {
		x.page(http.StatusForbidden, "Clients of your network may not use this service.")
		return false
	}
	if t.limiter != nil {
		if wait := t.limiter.Allow(x.client, x.start); wait > 0 {
			x.Header().Set("Retry-After", strconv.Itoa(int(wait/time.Second)+1))
			x.page(http.StatusTooManyRequests, "You have sent too many requests. Try again later.")
			return false
		}
		forgotten := overlimit.Event{Limit: overlimit.HTTPRateClients, Value: clients.MaxClients, Service: t.service.Name}
		x.proxy.limits.AddN(forgotten, t.limiter.TakeEvicted())
	}
	if t.clientCA != nil && !x.certified() {
		return false
	}
	if t.users != nil {
		name, password, _ := x.request.BasicAuth()
		ok, err := t.users.Check(x.request.Context(), x.client, name, password)
		if err != nil {
			if x.request.Context().Err() == nil {
				x.overLimit(overlimit.HTTPPasswords, login.MaxFailures)
			}
			x.page(http.StatusTooManyRequests, "You have sent too many wrong passwords. Try again in a minute.")
			return false
		}
		if !ok {
			x.Header().Set("WWW-Authenticate", `Basic realm="`+x.host+`", charset="UTF-8"`)
			x.page(http.StatusUnauthorized, "This service needs a name and a password.")
			return false
		}
		x.user = name
	}
	if t.MaxBody > 0 && x.request.ContentLength > t.MaxBody {
		x.page(http.StatusRequestEntityTooLarge, fmt.Sprintf("The request is too large: at most %d bytes are allowed.", t.MaxBody))
		return false
	}
	return true
}

// admitLookalikes enforces the restrictions of the routes that the application may take the path for, such as /admin for /Admin. The
// request keeps its own route. If a restriction rejects the request, it writes the response and returns false.
func (x *exchange) admitLookalikes(at *place) bool {
	own := x.target
	defer func() { x.target = own }()
	for _, p := range x.view.table.Lookalikes(x.host, x.request.URL.Path, at.Place) {
		t := x.view.places[p].targets[0] // services that share a place have the same restrictions
		if !t.published(x.request) {
			x.page(http.StatusNotFound, "No service is served at this address.")
			return false
		}
		if t.auth != nil && route.Climbs(x.request.URL.Path) {
			x.page(http.StatusBadRequest, "This path is not supported here.")
			return false
		}
		x.target = t
		if !x.secure && (t.users != nil || t.auth != nil) && (x.redirect(at) || !x.secured(at)) { // a login may need HTTPS
			return false
		}
		if !x.admit(at) || t.auth != nil && !x.authorize() {
			return false
		}
		// The request's own route may belong to another service, so it gets no identity: neither the real one, nor a forged one.
		x.extra = nil
		maps.DeleteFunc(x.request.Header, func(name string, _ []string) bool { return t.untrusted.Has(name) })
		x.lookalikes = append(x.lookalikes, t)
	}
	return true
}

// hostOf normalizes a Host header for route matching: lower case, without a port or a trailing dot.
func hostOf(host string) string {
	if i := strings.LastIndexByte(host, ':'); i >= 0 && !strings.HasSuffix(host, "]") {
		host = host[:i]
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// probeBody reads one byte to find out whether a request has a body. HTTP/3 headers do not indicate that, and a request without a
// body can be retried.
func probeBody(r *http.Request) {
	first := make([]byte, 1)
	n, err := io.ReadFull(r.Body, first)
	if n == 0 && err == io.EOF {
		r.Body, r.ContentLength = http.NoBody, 0
		return
	}
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(first[:n]), r.Body), r.Body}
}

// errorPage writes the error response for a request that could not be forwarded.
func (x *exchange) errorPage(err error) {
	if isBadBody(err) {
		x.stall.Note(err)
	} else if errors.Is(err, http1.ErrLongHead) {
		x.overLimit(overlimit.HTTPResponseHeader, upstream.MaxResponseHeader)
	}
	var size *http.MaxBytesError
	switch {
	case x.request.Context().Err() != nil, x.backend != nil && x.left() && !errors.Is(err, errDial):
		if x.plain != nil { // a client that still reads learns that there is no response
			x.status = statusClientClosed
			panic(http.ErrAbortHandler)
		}
		x.WriteHeader(statusClientClosed)
	case errors.Is(err, upstream.ErrStale):
		// The client sees what it would see directly, and its own rules decide whether it repeats the request.
		x.status = http.StatusBadGateway
		panic(http.ErrAbortHandler)
	case errors.As(err, &size):
		x.page(http.StatusRequestEntityTooLarge, fmt.Sprintf("The request is too large: at most %d bytes are allowed.", size.Limit))
	case isBadBody(err):
		x.page(http.StatusBadRequest, "The body of the request is not valid.")
	case x.isGRPC() && errors.As(err, new(http2.StreamError)):
		x.grpcPage(grpcStatusOfBreak(err, x.expired()))
	case x.target.sleep.Wait > 0 && (errors.Is(err, errNoTask) || errors.Is(err, errDial)):
		x.Header().Set("Retry-After", "5")
		x.unserved = true
		x.page(http.StatusServiceUnavailable, "The service sleeps when it is not used, and has not started in time. Try again soon.")
	case errors.Is(err, errNoTask):
		x.Header().Set("Retry-After", "5")
		x.unserved = true
		x.page(http.StatusServiceUnavailable, "The service has no running task at the moment. Try again soon.")
	case x.call != nil:
		x.page(http.StatusBadGateway, x.callError(err))
	case timedOut(err):
		x.page(http.StatusGatewayTimeout, "The service did not respond in time.")
	default:
		x.page(http.StatusBadGateway, "The service did not respond.")
	}
}

// page writes a short plain-text response.
func (x *exchange) page(status int, text string) {
	h := x.Header()
	if x.call != nil && x.isGRPC() {
		x.grpcPage(grpcUnanswered(text, x.expired()))
		return
	}
	if x.target != nil {
		setHeaders(h, x.target.Headers)
	}
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	x.WriteHeader(status)
	if x.request.Method != http.MethodHead {
		_, _ = io.WriteString(x, strconv.Itoa(status)+" "+http.StatusText(status)+"\n\n"+text+"\n")
	}
}

func setHeaders(h http.Header, headers []route.Header) {
	for _, set := range headers {
		h[set.Name] = []string{set.Value}
	}
}
