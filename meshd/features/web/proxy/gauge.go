package proxy

import (
	"math"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/routing"
)

// wakeInterval is the time between two attempts to wake a service.
const wakeInterval = 250 * time.Millisecond

// useGauge counts the requests that a service has in progress. A nil useGauge ignores Add.
type useGauge struct {
	mu             sync.Mutex
	open           float64
	average        float64 // at the time of the last change
	changed, woken time.Time
}

// Add changes the number of requests in progress.
func (g *useGauge) Add(n float64) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.average, g.open, g.changed = g.averageAt(now), g.open+n, now
}

// averageAt returns an exponential average over time, with a time constant of a second.
func (g *useGauge) averageAt(now time.Time) float64 {
	return g.open + (g.average-g.open)*math.Exp(-now.Sub(g.changed).Seconds())
}

// Read returns the current figures.
func (g *useGauge) Read() (u routing.Use) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if u.Requests = g.averageAt(time.Now()); g.open == 0 {
		u.Idle = time.Since(g.changed)
	}
	return u
}

// WakeDue returns true once in each wakeInterval.
func (g *useGauge) WakeDue() (due bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	due = time.Since(g.woken) >= wakeInterval
	if due {
		g.woken = time.Now()
	}
	return due
}

// useGauges has gauges by the ID of their service. All services have one, since a stream may be older than a label.
type useGauges map[string]*useGauge

// Next returns the gauges for a new state. Those of services that have left stay until meshd has had time to read them.
func (old useGauges) Next(s routing.State) useGauges {
	next := useGauges{}
	for id := range s.Sleep() {
		if next[id] = old[id]; old[id] == nil {
			next[id] = &useGauge{}
		}
	}
	for id, g := range old {
		if next[id] == nil && g.Read().Idle < time.Minute {
			next[id] = g
		}
	}
	return next
}
