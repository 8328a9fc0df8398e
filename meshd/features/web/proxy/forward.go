package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"syscall"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/replay"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing/route"
)

const (
	// maxTries is how many broken connections to tasks make a request fail. Failed dials do not count.
	maxTries = 3
	// stickyCookie is the name of the cookie that ties a browser to a task.
	stickyCookie = "mesh-task"
)

// forward sends the request to a task and the response to the client.
func (x *exchange) forward() {
	x.target.gauge.Add(1)
	defer x.target.gauge.Add(-1)
	r := x.request
	if x.target.Sticky {
		x.cookie = cookie(r)
	}
	_, whole := r.Body.(*http1.Body)
	whole = whole || r.ContentLength == 0
	// After an upgrade to h2c, further requests would reach one task unchecked: for any path, and with a forged client address.
	x.upgrade = x.plain != nil && whole && r.Header["Upgrade"] != nil && !httpguts.HeaderValuesContainsToken(r.Header["Upgrade"], "h2c") &&
		httpguts.HeaderValuesContainsToken(r.Header["Connection"], "upgrade")
	// A simple request is watched only if its response lasts, and the kernel judges the connections of calls.
	simple := whole && !x.upgrade && x.target.Protocol == route.HTTP
	if !simple && x.call == nil {
		ctx, abort := context.WithCancel(r.Context()) // the server cancels it at the end, after the request has been counted
		defer x.watchAdmission(abort)()
		if x.request = r.WithContext(ctx); x.target.speaksHTTP2() && !x.upgrade {
			x.peer().OnHalfClose(abort) // HTTP/2 cannot pass it on
			defer x.peer().OnHalfClose(nil)
		}
	}
	res, err := x.first()
	if err != nil {
		x.errorPage(err)
		return
	}
	if body, ok := res.Body.(*upstream.Body); ok && simple {
		body.Release = x.watchAdmission(body.Abort)
	}
	if x.peer().HalfClosed() { // the response may be the task's reaction to that, and so says nothing about it
		defer func() { x.status = statusClientClosed }()
	}
	x.respond(res)
}

// first returns the response that the client gets.
func (x *exchange) first() (*http.Response, error) {
	if x.request.URL.Path == healthWatchPath && x.isGRPC() {
		return x.watchHealth()
	}
	res, err := x.RoundTrip(x.request)
	if x.target.stats.woken.Load() != 0 {
		return x.awaitApplication(res, err)
	}
	return res, err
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
	var body *replay.Body // HTTP/1 reads a body only once the task has accepted the connection, and never repeats it
	if r.ContentLength != 0 && x.target.speaksHTTP2() && !x.upgrade {
		body = x.replayable()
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
		res, err := x.send(pool, attempt)
		if err == nil {
			x.responded, x.view = true, nil // a response may stream for days, and must not keep the whole state alive
			if res.StatusCode < http.StatusMultipleChoices {
				x.target.stats.begun.Add(1)
			}
			return res, nil
		}
		failed, x.refused = err, errors.Is(err, syscall.ECONNREFUSED)
		unreached := errors.Is(err, errDial) && !x.refused && time.Since(x.start) >= hangTime
		switch x.unreached = x.unreached || unreached; {
		case r.Context().Err() == nil:
		case unreached: // clients may give up sooner than the proxy does
			b.markFailed(x.call == nil || x.evaluateTask(true))
		case b.frozen() && x.call != nil:
			x.evaluateTask(true)
		}
		if r.Context().Err() != nil || x.isFinal(err) {
			return nil, err
		}
		if replay.Unsent(err) && unsent < maxTries { // the only task may just want a new connection
			b.markFailed(true)
			unsent++
			continue
		}
		b.markFailed(x.call == nil || x.evaluateTask(true))
		if !errors.Is(err, errDial) && !replay.Unsent(err) {
			if broken++; !upstream.Repeatable(r) || broken == maxTries {
				return nil, err
			}
			if !x.target.stats.budget.Spend() {
				x.overLimit(overlimit.HTTPRetries, 0)
				return nil, err
			}
		}
		x.target.stats.retries.Add(1)
		tried = append(tried, b)
	}
}

// isFinal reports whether an attempt has failed in a way that neither blames the task nor allows another attempt.
func (x *exchange) isFinal(err error) bool {
	return timedOut(err) || x.expired() || x.left() && !errors.Is(err, errDial) || errors.Is(err, upstream.ErrStale) || isBadBody(err)
}

// isBadBody reports whether an attempt has failed because of the request's body.
func isBadBody(err error) bool {
	return errors.Is(err, upstream.ErrUpload) || errors.Is(err, http1.ErrMalformed) || errors.As(err, new(*http.MaxBytesError))
}

// retry gives up a response, so that RoundTrip can be called again.
func (x *exchange) retry(res *http.Response) bool {
	res.Body.Close()
	x.backend.active.Add(-1)
	x.responded = false
	return x.follow()
}

// timedOut reports whether a task received a request and did not respond in time.
func timedOut(err error) bool {
	var late net.Error
	return !errors.Is(err, errDial) && errors.As(err, &late) && late.Timeout()
}
