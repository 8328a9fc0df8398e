package proxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/web/duplex"
	"github.com/meshd/meshd/meshd/web/proxy/gauge"
	"github.com/meshd/meshd/meshd/web/proxy/replay"
	"github.com/meshd/meshd/meshd/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/web/route"
)

const (
	// maxTries is how many broken connections to tasks make a request fail. Failed dials do not count.
	maxTries = 3
	// retryPause is the delay before a retry when no task accepts connections.
	retryPause = 100 * time.Millisecond
	// waitTime is how long requests wait for a new task after the last one is gone. A service with one replica briefly has none
	// during an update.
	waitTime = 10 * time.Second
	// holdTime is how long each request waits while the tasks are stopped for an operation on their volumes.
	holdTime = 2 * time.Minute
	// stickyCookie is the name of the cookie that ties a browser to a task.
	stickyCookie = "mesh-task"
)

// forward sends the request to a task and the response to the client.
func (x *exchange) forward() {
	x.target.gauge.Add(1)
	defer x.target.gauge.Add(-1)
	if x.target.Sticky {
		x.cookie = cookie(x.request)
	}
	switch {
	case x.simple():
		x.relay()
	case x.request.ProtoMajor == 2 && x.target.Protocol == route.H2C:
		x.relayStream()
	default:
		x.reverse()
	}
}

// reverse forwards the request with httputil.ReverseProxy. Unlike relay, it handles every kind of request.
func (x *exchange) reverse() {
	reverse := httputil.ReverseProxy{
		Transport:      x,
		Rewrite:        x.rewrite,
		ModifyResponse: x.modifyResponse,
		ErrorHandler:   func(_ http.ResponseWriter, _ *http.Request, err error) { x.errorPage(err) },
		ErrorLog:       x.proxy.quiet,
		BufferPool:     buffers{},
	}
	ctx, abort := context.WithCancel(x.request.Context())
	defer abort()
	defer x.watchAdmission(abort)()
	x.request = duplex.Allow(&reverse, x.request)
	reverse.ServeHTTP(x, x.request.WithContext(ctx))
}

// rewrite builds the request to the task. It replaces any forwarding headers that the client sent.
func (x *exchange) rewrite(pr *httputil.ProxyRequest) {
	out, h := pr.Out, pr.Out.Header
	out.URL.Scheme, out.URL.Host, out.URL.RawQuery = "http", "task", pr.In.URL.RawQuery
	for name, values := range pr.In.Header {
		if x.replaces(name) {
			delete(h, name)
		} else if isForwardingHeader(name) {
			h[name] = values // ReverseProxy has removed some
		}
	}
	out.URL.Opaque = x.taskURL.Opaque
	out.Host, out.URL.Path, out.URL.RawPath = x.taskHost, x.taskURL.Path, x.taskURL.RawPath
	setHeaders(h, x.ownHeaders())
	replay.HideKeys(h)
}

// origin returns the forwarding headers, which describe the client and its original request.
func (x *exchange) origin() []route.Header {
	if x.call != nil {
		return x.callOrigin()
	}
	proto, client, host := "http", x.client.String(), x.request.Host
	if x.secure {
		proto = "https"
	}
	all := append(make([]route.Header, 0, 7),
		route.Header{Name: "X-Forwarded-For", Value: client},
		route.Header{Name: "X-Real-Ip", Value: client},
		route.Header{Name: "X-Forwarded-Proto", Value: proto},
		route.Header{Name: "X-Forwarded-Host", Value: host},
		route.Header{Name: "X-Forwarded-Port", Value: x.publicPort()},
	)
	if x.target.Strip {
		all = append(all, route.Header{Name: "X-Forwarded-Prefix", Value: x.target.Path})
	}
	if x.client.Is6() {
		client = `"[` + client + `]"`
	}
	return append(all, route.Header{Name: "Forwarded", Value: "for=" + client + `;host="` + host + `";proto=` + proto})
}

// replaces reports whether the task must not get a header as the client sent it.
func (x *exchange) replaces(name string) bool {
	if x.call != nil {
		return name == "X-Forwarded-For"
	}
	return isForwardingHeader(name)
}

// isForwardingHeader reports whether name is a forwarding header, which clients must not be able to set. It treats _ and . as -, because
// CGI and PHP do not distinguish them.
func isForwardingHeader(name string) bool {
	if strings.IndexByte(name, '_') >= 0 || strings.IndexByte(name, '.') >= 0 {
		name = http.CanonicalHeaderKey(strings.ReplaceAll(strings.ReplaceAll(name, "_", "-"), ".", "-"))
	}
	switch name {
	case "Forwarded", "X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "X-Original-Url", "X-Rewrite-Url":
		return true
	}
	return strings.HasPrefix(name, "X-Forwarded-")
}

// stripPrefix removes a route's path prefix from the path of u.
func stripPrefix(u *url.URL, prefix string) {
	if !strings.HasPrefix(u.Path, prefix) || u.RawPath != "" && !strings.HasPrefix(u.RawPath, prefix) {
		u.Path, u.RawPath = route.Clean(u.Path), "" // the path is not canonical, such as /x/../api
	}
	u.Path, u.RawPath = strings.TrimPrefix(u.Path, prefix), strings.TrimPrefix(u.RawPath, prefix)
	if !strings.HasPrefix(u.Path, "/") {
		u.Path = "/" + u.Path
	}
	if u.RawPath != "" && !strings.HasPrefix(u.RawPath, "/") {
		u.RawPath = "/" + u.RawPath
	}
}

// modifyResponse adjusts a task's response: it sets the route's headers and the sticky cookie, and applies compression.
func (x *exchange) modifyResponse(res *http.Response) error {
	if res.StatusCode == http.StatusSwitchingProtocols {
		x.status = res.StatusCode // WriteHeader is not called
		return nil
	}
	if x.call == nil {
		delete(res.Header, "Alt-Svc") // it would advertise the task's own ports
	}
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
		compress(x.request, res)
	}
	return nil
}

// cookie returns the value of the request's sticky session cookie, or "" if there is none.
func cookie(r *http.Request) string {
	if len(r.Header["Cookie"]) == 0 {
		return ""
	}
	c, err := r.Cookie(stickyCookie)
	if err != nil {
		return ""
	}
	return c.Value
}

// errNoTask means that a service has no task that accepts requests.
var errNoTask = errors.New("no task takes requests")

// RoundTrip implements http.RoundTripper. It sends the request to a task, and retries on other tasks if the attempt cannot have
// had side effects: when the task did not accept it, or when a safe request got no response.
func (x *exchange) RoundTrip(r *http.Request) (*http.Response, error) {
	if x.target.Protocol == route.Proxy {
		r = r.WithContext(x.withOrigin(r.Context()))
	}
	var body *replay.Body
	if x.message == nil && r.Body != nil {
		body = x.replayable(r)
		defer body.Commit()
	}
	x.target.stats.budget.Earn()
	var tried []*backend
	failed := errNoTask
	for broken, unsent := 0, 0; ; {
		attempt := r
		if body != nil {
			if attempt = body.Attach(r); attempt == nil {
				return nil, failed
			}
		}
		b, pool := x.pick(tried)
		if b == nil {
			if !x.await(r.Context(), tried) {
				return nil, failed
			}
			tried = nil
			continue
		}
		x.backend = b
		res, err := b.send(pool, attempt, x.message)
		if err == nil {
			x.responded, x.view = true, nil // a response may stream for days, and must not keep the whole state alive
			return res, nil
		}
		failed = err
		if r.Context().Err() != nil || timedOut(err) || x.expired() {
			return nil, err
		}
		if replay.Unsent(err) && unsent < maxTries { // the only task may just want a new connection
			b.markFailed(true)
			unsent++
			continue
		}
		b.markFailed(x.call == nil || x.judgeTask(true))
		if !errors.Is(err, errDial) && !replay.Unsent(err) {
			if broken++; r.ContentLength != 0 || !upstream.SafeMethod(r.Method) || broken == maxTries || !x.target.stats.budget.Spend() {
				return nil, err
			}
		}
		x.target.stats.retries.Add(1)
		tried = append(tried, b)
	}
}

// timedOut reports whether a task received a request and did not respond in time.
func timedOut(err error) bool {
	var late net.Error
	return !errors.Is(err, errDial) && errors.As(err, &late) && late.Timeout()
}

// await waits before a retry when all tasks have been tried or there are none. It reports whether to retry: a starting task needs
// a moment before it responds, but clients should not wait for tasks that never do.
func (x *exchange) await(ctx context.Context, tried []*backend) bool {
	t := x.target
	since, pause := t.emptySince, waitTime
	for _, b := range tried {
		if pause = retryPause; t.sleep.Wait > 0 { // a task that has just woken is about to listen
			pause = min(retryPause, time.Millisecond+time.Since(b.created)/20)
		}
		if first := time.Unix(0, b.failing.Load()); first.After(since) {
			since = first
		}
	}
	limit := waitTime
	if t.held && !x.login {
		since, limit = x.start, holdTime
	} else if t.sleep.Wait > 0 {
		x.waiting = cmp.Or(x.waiting, time.Now())
		since, limit = x.waiting, t.sleep.Wait
		pause = min(pause, limit-time.Since(since)+time.Millisecond)
	}
	if t.sleep.Sleeping {
		pause = min(pause, gauge.WakeInterval)
		x.wake(ctx)
	}
	// Callers have limits of their own, so that one cannot take the places of the others.
	if time.Since(since) > limit || x.call == nil && t.stats.waiting.Load() >= maxWaiting || x.call != nil && t.callee == x.call.direct {
		return false
	}
	t.stats.waiting.Add(1)
	defer t.stats.waiting.Add(-1)
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-x.view.replaced:
		x.view = x.proxy.view.Load()
		if x.call != nil {
			t = x.call.target(x.view, x.request)
			x.target.stats.active.Add(-1)
			t.stats.active.Add(1)
		} else if t = x.view.targets[t.key]; t == nil || t.problem != "" || t.Protocol != x.target.Protocol || !x.login && !x.admission().valid(x.view) {
			return false
		}
		x.target = t
	case <-timer.C:
	case <-ctx.Done():
		return false
	}
	return true
}

// wake asks meshd to wake the target, unless another request has just done so.
func (x *exchange) wake(ctx context.Context) {
	if x.proxy.cfg.Wake == nil || !x.target.gauge.WakeDue() {
		return
	}
	cause := "a request from " + x.client.String()
	if x.caller != nil {
		cause = "a call from " + x.client.String()
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = x.proxy.cfg.Wake(ctx, x.target.service.ID, cause) // repeated while a request waits
}

// buffers implements httputil.BufferPool.
type buffers struct{}

const bufferSize = 32 << 10

var bufferPool = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// Get implements httputil.BufferPool.
func (buffers) Get() []byte { return bufferPool.Get().(*[bufferSize]byte)[:] }

// Put implements httputil.BufferPool.
func (buffers) Put(b []byte) { bufferPool.Put((*[bufferSize]byte)(b)) }
