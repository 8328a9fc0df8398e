package conditions

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// A route fails after minFailures that are at least half of its requests.
	minFailures = 10
	// It works again when the failures have stopped for some time: for provenAfter with minSuccesses, for likelyAfter with fewer or with
	// new tasks, and otherwise for forgetAfter.
	minSuccesses                          = 3
	provenAfter, likelyAfter, forgetAfter = 15 * time.Second, 2 * time.Minute, time.Hour
)

type proxyState struct {
	pid   int
	since time.Time // when pid was first seen
	// counting is false while the proxy's counters may be from before the start of meshd.
	counting bool
	routes   map[routeKey]*route
}

type routeKey struct{ service, name string }

// route follows the requests of one route.
type route struct {
	counters web.Traffic // of the previous look
	// failed and total count since the failures began, succeeded since they stopped, and unserved since the route lost its last task.
	failed, total, succeeded, unserved int64
	lastFailure                        time.Time
	blamed                             []string         // the tasks at lastFailure, or nil if they are unknown
	fails                              *store.Condition // nil if the route works
}

func resumeRoutes(stored []store.Condition) map[routeKey]*route {
	routes := map[routeKey]*route{}
	for _, c := range stored {
		key := routeKey{c.Service, c.Name}
		r := cmp.Or(routes[key], &route{lastFailure: time.Now()})
		switch c.Type {
		case store.RouteFails:
			routes[key], r.fails = r, &c
		case store.RouteUnserved:
			routes[key], r.unserved = r, minFailures
		default:
		}
	}
	return routes
}

func (m *monitor) lookAtProxy(ctx context.Context) {
	p := &m.proxy
	if m.Dataplane.ProxyIdle() {
		*p = proxyState{counting: true}
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	routes, unsettled := m.had(store.RouteFails, store.RouteUnserved), m.had(store.CertificateExpires, store.CertificateMissing, store.CallsFail)
	vitals, err := m.Vitals(ctx, len(routes) > 0)
	if err != nil {
		p.counting = p.counting || errors.Is(err, os.ErrNotExist)
		m.add(slices.Concat(routes, unsettled)...)
		if m.looks > 0 || m.was(store.ProxySilent, "") { // at first, it is unknown whether a proxy is needed
			m.add(store.Condition{Type: store.ProxySilent})
		}
		return
	}
	m.add(p.update(vitals)...)
	for _, f := range vitals.Faults {
		m.add(store.Condition{Type: store.CallsFail, Service: f.Service, Name: f.Port, Error: f.Text})
	}
	for _, o := range vitals.Overdue {
		c := store.Condition{Type: store.CertificateExpires, Service: o.Service, Name: o.Host, Expires: o.Expires, Error: o.Error}
		if o.Expires.IsZero() {
			c.Type = store.CertificateMissing
		}
		if m.Manager {
			m.add(c)
		}
	}
	if time.Since(p.since) < settleTime {
		m.add(unsettled...)
	}
}

// update returns the conditions of the routes.
func (p *proxyState) update(v web.Vitals) (out []store.Condition) {
	before := p.routes
	p.routes = map[routeKey]*route{}
	for _, t := range v.Traffic {
		key := routeKey{t.Service, t.Route}
		r := cmp.Or(before[key], &route{})
		switch p.routes[key] = r; {
		case !p.counting:
			r.counters = t
		case v.PID != p.pid || t.Total+t.Unserved < r.counters.Total+r.counters.Unserved:
			r.counters = web.Traffic{}
		}
		if r.update(t); r.fails != nil {
			out = append(out, *r.fails)
		}
		if r.unserved >= minFailures {
			out = append(out, store.Condition{Type: store.RouteUnserved, Service: t.Service, Name: t.Route})
		}
	}
	if p.counting = true; v.PID != p.pid {
		p.pid, p.since = v.PID, time.Now()
	}
	return out
}

func (r *route) update(t web.Traffic) {
	failed, total := t.Failed-r.counters.Failed, t.Total-r.counters.Total
	r.succeeded += t.Succeeded - r.counters.Succeeded
	if r.unserved += t.Unserved - r.counters.Unserved; len(t.Tasks) > 0 {
		r.unserved = 0
	}
	r.counters, r.failed, r.total = t, r.failed+failed, r.total+total
	switch {
	case failed > 0 && 4*failed >= total:
		r.lastFailure, r.blamed, r.succeeded = time.Now(), append([]string{}, t.Tasks...), 0
	case r.blamed == nil && r.fails != nil && !r.fails.Doubtful:
		r.blamed = t.Tasks
	}
	quiet := time.Since(r.lastFailure)
	replaced := t.Problem == "" && !slices.ContainsFunc(t.Tasks, func(id string) bool { return slices.Contains(r.blamed, id) })
	switch {
	case quiet > provenAfter && r.succeeded >= minSuccesses, quiet > likelyAfter && (r.succeeded > 0 || replaced), quiet > forgetAfter:
		r.failed, r.total, r.fails = 0, 0, nil
	case 2*r.failed < r.total:
		r.failed, r.total = 0, 0
	case r.fails == nil && r.failed >= minFailures:
		r.fails = &store.Condition{Type: store.RouteFails, Service: t.Service, Name: t.Route, Count: r.failed, Total: r.total}
	}
	if r.fails != nil {
		r.fails.Error, r.fails.Doubtful = t.Problem, replaced || r.succeeded >= minSuccesses
	}
}
