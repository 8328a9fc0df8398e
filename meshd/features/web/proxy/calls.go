package proxy

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/features/web/proxy/inside"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// callee is a declared port of a virtual IP.
type callee struct {
	http1, http2 *target // they differ only in the protocol
	declared     string  // as in the label, or empty if calls go to the virtual IP itself
	ejection     routing.Ejection
	affinity     time.Duration
	fault        atomic.Pointer[fault]
}

type fault struct {
	text string
	seen time.Time
}

func newCallee(t *target) *callee {
	c := &callee{http1: t}
	t.callee = c
	c.http2 = new(*t)
	t.Route, c.http2.Route = &route.Route{Protocol: route.HTTP}, &route.Route{Protocol: route.H2C}
	return c
}

// addCalls adds the callers and callees of the state.
func (v *view) addCalls(before *view) {
	v.callers, v.callees = map[callerKey]*routing.Caller{}, map[netip.AddrPort]*callee{}
	for _, c := range v.state.Callers {
		v.callers[callerKey{c.Task, c.Namespace}] = &c
	}
	for _, of := range v.state.Callees {
		for port := range of.Protocols {
			v.addCallee(&of, netip.AddrPortFrom(of.VIP, port), before)
		}
	}
}

func (v *view) addCallee(of *routing.Callee, at netip.AddrPort, before *view) {
	earlier := before.callees[at]
	if earlier == nil || earlier.http1.service.ID != of.ID {
		earlier = newCallee(&target{stats: &stats{}})
	}
	t := &target{key: of.ID + "/" + at.String(), stats: earlier.http1.stats, held: of.Held, sleep: of.Sleep, gauge: v.gauges[of.ID]}
	t.service.ID, t.service.Name = of.ID, of.Name
	for _, task := range of.Tasks {
		if !task.Draining && !of.Sleeping {
			v.addBackend(t, backendKey{task: task.ID, addr: netip.AddrPortFrom(task.Addr, at.Port())}, &task.Task, before)
		}
	}
	t.defaultWeights()
	t.noteChange(earlier.http1)
	c := newCallee(t)
	c.declared, c.ejection, c.affinity = fmt.Sprintf("%d/%s", at.Port(), of.Protocols[at.Port()]), of.Ejection, of.Affinity
	c.fault.Store(earlier.fault.Load())
	v.callees[at] = c
}

// mismatch records that one end does not speak the declared protocol, and returns the error. c may be nil.
func (c *callee) mismatch(what string) string {
	if c == nil || c.declared == "" {
		return fmt.Sprintf("%s, but the port had the label %s", what, label.Protocol)
	}
	text := fmt.Sprintf("%s, but the label %s of %s declares %s", what, label.Protocol, c.http1.service.Name, c.declared)
	f := &fault{text, time.Now()}
	if last := c.fault.Load(); last != nil && time.Since(last.seen) < faultTime {
		f.text = last.text // each change is a write to the cluster's state
	}
	c.fault.Store(f)
	return text
}

// call serves the requests of one caller to one destination.
type call struct {
	proxy *Proxy
	from  *caller
	who   *routing.Caller
	to    netip.AddrPort
	// direct leads to the virtual IP. It serves requests that arrive after the destination has left the caller's list, so that the
	// kernel judges and balances them.
	direct *callee
}

func newCall(p *Proxy, from *caller, who *routing.Caller, to netip.AddrPort) *call {
	t := &target{stats: &stats{}, heaviest: 1, backends: []weighted{{newBackend(backendKey{addr: to}, to.String()), 1}}}
	return &call{p, from, who, to, newCallee(t)}
}

// target returns the target for a request in a view.
func (c *call) target(v *view, r *http.Request) *target {
	to := v.callees[c.to]
	if from := v.callers[c.from.key]; to == nil || from == nil || !slices.Contains(from.Calls, c.to) {
		to = c.direct
	}
	if r.ProtoMajor > 1 {
		return to.http2
	}
	return to.http1
}

// ServeHTTP implements http.Handler.
func (c *call) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := newExchange(c.proxy, w, r)
	x.call, x.caller, x.client, x.host, x.target = c, c.who, clients.ParsePort(r.RemoteAddr).Addr(), hostOf(r.Host), c.target(x.view, r)
	if x.taskHost, x.taskURL, x.taskPath = r.Host, r.URL, r.RequestURI; r.Host == "" {
		x.taskHost = c.to.String()
	}
	c.proxy.clients.Requests.Add(1)
	x.target.stats.active.Add(1)
	defer x.done()
	defer x.endCall()
	switch {
	case c.from.requests.Add(1) > inside.MaxCalls:
		c.proxy.limits.Add(overlimit.Event{Limit: overlimit.HTTPCalls, Value: inside.MaxCalls, Service: c.who.Name})
		x.page(http.StatusTooManyRequests, "This container has too many calls in flight.")
	case r.Method == http.MethodConnect:
		x.page(http.StatusMethodNotAllowed, x.target.callee.mismatch(c.who.Name+" asks for a tunnel"))
	default:
		x.forward()
	}
}

// endCall must be deferred directly, to notice an aborted response.
func (x *exchange) endCall() {
	if reason := recover(); reason != nil {
		x.aborted = true
		defer panic(reason)
	}
	x.call.from.requests.Add(-1)
	if result := x.outcome(); x.responded && result != outcomeAbandoned && (result != outcomeFailed || !x.awaitsResult()) {
		x.evaluateTask(result != outcomeSucceeded)
	}
}

// evaluateTask counts the result of a call, and reports whether its task is to blame. That needs a success of the same caller with another
// task, so that neither a common outage nor a broken caller ejects tasks.
func (x *exchange) evaluateTask(failed bool) (blamed bool) {
	own := func(b *backend) *ejection { return &x.call.from.pool(b, x.target.Protocol).record }
	if !failed {
		own(x.backend).Succeed()
		x.backend.record.Succeed()
		return false
	}
	own(x.backend).Fail(routing.Ejection{})
	// A distant task gets no chance to succeed while a near one is in use.
	works := func(b weighted) bool {
		return !b.record.Ejected() && (own(b.backend).Works() || b.distant.Load() && !x.backend.distant.Load() && !own(b.backend).Fails())
	}
	if blamed = slices.ContainsFunc(x.target.backends, works); blamed {
		x.backend.record.Fail(x.target.callee.ejection)
	}
	return blamed
}

// pick returns the backend for the next attempt and the one that has the connections to it, or nil.
func (x *exchange) pick(tried []*backend) (b, pool *backend) {
	t := x.target
	if x.call == nil {
		if !t.awaitsHealth() {
			b = t.pick(x.cookie, tried)
		}
		return b, b
	}
	from, cookie := x.call.from, ""
	if t.callee.affinity > 0 {
		from.mu.Lock()
		defer from.mu.Unlock()
		if last := from.affinity[t.service.ID]; x.start.Sub(last.used) < t.callee.affinity {
			cookie = last.cookie
		}
	}
	if b = t.pick(cookie, tried); b == nil {
		return nil, nil
	}
	if t.callee.affinity > 0 {
		from.affinity[t.service.ID] = affinity{b.cookie, x.start}
	}
	return b, from.pool(b, t.Protocol)
}

// callOrigin returns the forwarding header of a call.
func (x *exchange) callOrigin() []route.Header {
	const name = "X-Forwarded-For"
	value := x.request.RemoteAddr[:strings.LastIndexByte(x.request.RemoteAddr, ':')]
	if value = strings.Trim(value, "[]"); x.request.Header[name] != nil {
		value = strings.Join(x.request.Header[name], ", ") + ", " + value
	}
	return []route.Header{{Name: name, Value: value}}
}

// finishCallHeader ends a connection that belongs elsewhere.
func (x *exchange) finishCallHeader(h http.Header) {
	if x.proxy.leaving.Load() || x.target.callee == x.call.direct {
		h.Set("Connection", "close") // for HTTP/2 this means GOAWAY
	}
}

// callError describes why a call got no response.
func (x *exchange) callError(err error) string {
	for _, sign := range []string{"malformed HTTP", "frame too large", "connection error: PROTOCOL_ERROR"} { // net/http has no types for them
		if strings.Contains(err.Error(), sign) {
			return x.target.callee.mismatch(fmt.Sprintf("task %s does not answer in HTTP/%d", x.backend.name, x.request.ProtoMajor))
		}
	}
	return fmt.Sprintf("%s did not respond to the proxy for the label %s: %v", cmp.Or(x.target.service.Name, "The service"), label.Protocol, err)
}
