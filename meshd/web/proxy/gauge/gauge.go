// Package gauge measures how many requests a service has in progress.
package gauge

import (
	"math"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/web"
)

// WakeInterval is the time between two attempts to wake a service.
const WakeInterval = 250 * time.Millisecond

// Gauge counts the requests of a service. A nil Gauge ignores Add.
type Gauge struct {
	mu             sync.Mutex
	open           float64
	average        float64 // at the time of the last change
	changed, woken time.Time
}

// Add changes the number of requests in progress.
func (g *Gauge) Add(n float64) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.average, g.open, g.changed = g.averageAt(now), g.open+n, now
}

// averageAt returns an exponential average over time, with a time constant of a second.
func (g *Gauge) averageAt(now time.Time) float64 {
	return g.open + (g.average-g.open)*math.Exp(-now.Sub(g.changed).Seconds())
}

// Read returns the current figures.
func (g *Gauge) Read() (u web.Use) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if u.Requests = g.averageAt(time.Now()); g.open == 0 {
		u.Idle = time.Since(g.changed)
	}
	return u
}

// WakeDue returns true once in each WakeInterval.
func (g *Gauge) WakeDue() (due bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if due = time.Since(g.woken) >= WakeInterval; due {
		g.woken = time.Now()
	}
	return due
}

// Set has gauges by the ID of their service. All services have one, since a stream may be older than a label.
type Set map[string]*Gauge

// Next returns the gauges for a new state. Those of services that have left stay until meshd has had time to read them.
func (old Set) Next(s web.State) Set {
	next := Set{}
	for id := range s.Sleep() {
		if next[id] = old[id]; old[id] == nil {
			next[id] = &Gauge{}
		}
	}
	for id, g := range old {
		if next[id] == nil && g.Read().Idle < time.Minute {
			next[id] = g
		}
	}
	return next
}
