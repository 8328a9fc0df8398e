package conditions

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/store"
)

type proxyState struct {
	pid   int
	since time.Time // when pid was first seen
	// counting is false while the proxy's counters may be from before the start of meshd.
	counting bool
	ways     ways
}

func (m *monitor) sampleProxy(ctx context.Context) {
	p := &m.proxy
	if m.Dataplane.ProxyIdle() {
		*p = proxyState{counting: true}
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	routes, unsettled := p.ways.conditions(), m.had(store.CertificateExpires, store.CertificateMissing, store.CallsFail, store.PortTaken)
	unsettled = append(unsettled, m.hadLimits(true)...)
	vitals, err := m.Proxy.Vitals(ctx, len(routes) > 0)
	if err != nil {
		p.counting = p.counting || errors.Is(err, os.ErrNotExist)
		m.add(slices.Concat(routes, unsettled)...)
		if m.samples > 0 || m.was(store.ProxySilent, "") { // at first, it is unknown whether a proxy is needed
			m.add(store.Condition{Type: store.ProxySilent})
		}
		return
	}
	m.add(p.update(vitals)...)
	m.addLimits(vitals.Limits)
	for _, port := range slices.Sorted(maps.Keys(vitals.Taken)) {
		m.add(store.Condition{Type: store.PortTaken, Name: vitals.Taken[port], Count: int64(port)})
	}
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

// update returns the conditions of the routes and the called ports.
func (p *proxyState) update(v routing.Vitals) []store.Condition {
	before := p.ways
	p.ways = ways{}
	for _, t := range v.Traffic {
		key := wayKey{t.Service, t.Route}
		w := cmp.Or(before[key], &way{})
		switch p.ways[key] = w; {
		case !p.counting:
			w.previous = t
		case v.PID != p.pid || t.Total+t.Unserved < w.previous.Total+w.previous.Unserved:
			w.previous = routing.Traffic{}
		}
		w.update(store.RouteFails, t)
	}
	if p.counting = true; v.PID != p.pid {
		p.pid, p.since = v.PID, time.Now()
	}
	return p.ways.conditions()
}
