package proxy

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
)

// This file lets requests wait for a task that starts or wakes.

const (
	// retryPause is the delay before a retry when no task accepts connections.
	retryPause = 100 * time.Millisecond
	// waitTime is how long requests wait for a new task after the last one is gone. A service with one replica briefly has none
	// during an update.
	waitTime = 10 * time.Second
	// holdTime is how long each request waits while the tasks are stopped for an operation on their volumes.
	holdTime = 2 * time.Minute
)

// await waits before a retry when all tasks have been tried or there are none. It reports whether to retry: a starting task needs
// a moment before it responds, but clients should not wait for tasks that never do.
func (x *exchange) await(ctx context.Context, tried []*backend) bool {
	t := x.target
	if x.view != x.proxy.view.Load() && slices.ContainsFunc(t.backends, func(b weighted) bool { return b.closed.Load() }) {
		return x.follow() // tasks were replaced after the request was routed
	}
	since, pause := t.emptySince, waitTime
	for _, b := range tried {
		if pause = retryPause; t.sleep.Wait > 0 { // a task that has just woken is about to listen
			pause = min(retryPause, time.Millisecond+time.Since(b.created)/20)
		}
		if first := time.Unix(0, b.failing.Load()); first.After(since) {
			since = first
		}
	}
	if t.health != nil && t.sleep.Wait > 0 && len(t.backends) > 0 { // see awaitsHealth
		pause = min(pause, retryPause/4)
	}
	if t.noPrimary {
		return false
	}
	limit := waitTime
	if t.held && !x.login {
		since, limit = x.start, holdTime
	} else if t.sleep.Wait > 0 {
		x.waiting = cmp.Or(x.waiting, time.Now())
		since, limit = x.waiting, t.sleep.Wait
		pause = min(pause, limit-time.Since(since)+time.Millisecond)
	}
	// gRPC does not say whether its client has asked for wait_for_ready, so a call may use its whole deadline.
	timeout, limited := grpcTimeout(x.request.Header)
	if limited && x.call != nil && t.sleep.Wait == 0 && x.start.Add(min(timeout, holdTime)).After(since.Add(limit)) {
		since, limit = x.start, min(timeout, holdTime)
	}
	if t.sleep.Sleeping {
		pause = min(pause, wakeInterval)
		x.wake(ctx)
	}
	if time.Since(since) > limit || x.call != nil && t.callee == x.call.direct {
		return false
	}
	// Callers have limits of their own, so that one cannot take the places of the others.
	if x.call == nil && t.stats.waiting.Load() >= maxWaiting {
		x.overLimit(overlimit.HTTPWaiting, maxWaiting)
		return false
	}
	t.stats.waiting.Add(1)
	defer t.stats.waiting.Add(-1)
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-x.view.replaced:
		return x.follow()
	case <-timer.C:
	case <-ctx.Done():
		return false
	}
	return true
}

// follow moves the request to the newest view. It reports whether that still serves it.
func (x *exchange) follow() bool {
	x.view = x.proxy.view.Load()
	t := x.view.targets[x.target.key]
	if x.call != nil {
		t = x.call.target(x.view, x.request)
		x.target.stats.active.Add(-1)
		t.stats.active.Add(1)
	} else if t == nil || t.problem != "" || t.Protocol != x.target.Protocol || !x.login && !x.admission().valid(x.view) {
		return false
	}
	x.target = t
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

// awaitApplication repeats a safe request while a service that has just woken responds with 502 or 503. A front server in its task, such
// as nginx, listens before the application does. Once a repeated request has succeeded, new ones get their first response.
func (x *exchange) awaitApplication(res *http.Response, err error) (*http.Response, error) {
	s := x.target.stats
	woken := time.Unix(0, s.woken.Load())
	if x.start.Sub(woken) > x.target.sleep.Wait || s.up.Load() > woken.UnixNano() && s.up.Load() < x.start.UnixNano() || !upstream.Repeatable(x.request) {
		return res, err
	}
	for repeated := false; err == nil && time.Since(woken) < x.target.sleep.Wait; repeated = true {
		if res.StatusCode != http.StatusBadGateway && res.StatusCode != http.StatusServiceUnavailable {
			if repeated {
				s.up.Store(time.Now().UnixNano())
			}
			break
		}
		if !x.retry(res) || !tick.Sleep(x.request.Context(), retryPause/4+min(time.Since(woken)/20, 5*retryPause)) {
			return nil, errNoTask
		}
		res, err = x.RoundTrip(x.request)
	}
	return res, err
}

// awaitsHealth reports whether the target has just woken, and no task passes its health check yet.
func (t *target) awaitsHealth() bool {
	return t.health != nil && time.Since(time.Unix(0, t.stats.woken.Load())) < t.sleep.Wait &&
		!slices.ContainsFunc(t.backends, func(b weighted) bool { return t.health.passes(b.backend) })
}
