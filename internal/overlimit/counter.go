// Package overlimit counts what a node refuses, drops or evicts because it has reached one of meshd's limits.
//
// A component that enforces limits has a [Counter], and adds an [Event] whenever a limit takes effect. The metrics and the problem
// limit_reached both come from [Counter.Read]. A new limit needs a name and a [Description] in this package, and a row in docs/limits.md.
package overlimit

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// window is the time within which Description.Threshold events make a problem.
	window = time.Minute
	// lasts is how long a problem stays after that.
	lasts = 10 * time.Minute
)

// Event says that a limit has taken effect.
type Event struct {
	// Limit is one of the names in this package.
	Limit string
	// Value is the number that was exceeded, or zero if there is no single one.
	Value int `json:",omitempty"`
	// Service is the name or the ID of the affected service. Service and Client are zero if they are unknown.
	Service string     `json:",omitempty"`
	Client  netip.Addr `json:",omitzero"`
}

// Status is what a Counter knows of one limit.
type Status struct {
	// Event is an example. It changes at most every ten minutes, since the managers store each change.
	Event
	// Total counts all events.
	Total uint64
	// Problem reports whether events were frequent enough for a problem within the last ten minutes.
	Problem bool `json:",omitempty"`
}

// Counter counts events by limit. It is safe for concurrent use, and the zero value is ready.
type Counter struct {
	mu     sync.Mutex
	limits map[string]*history
}

// history has the events of one limit.
type history struct {
	total uint64
	// recent counts the events since began, which is less than a window ago.
	recent uint64
	began  time.Time
	// example is the event that reached the threshold at the time chosen.
	example Event
	chosen  time.Time
	// reached is the last time that the threshold was reached.
	reached time.Time
	// followed is the last total that Follow got, or nil.
	followed *uint64
}

// Add counts an event. It does nothing if c is nil.
func (c *Counter) Add(e Event) { c.AddN(e, 1) }

// AddN counts n events. It does nothing if c is nil.
func (c *Counter) AddN(e Event, n uint64) {
	if c == nil || n == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.historyOf(e.Limit).add(e, n)
}

// Follow counts the growth of a counter that is kept elsewhere, such as in the kernel. The first total may be from before the start of
// this process, so it does not count.
func (c *Counter) Follow(e Event, total uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.historyOf(e.Limit)
	if h.followed != nil && total > *h.followed {
		h.add(e, total-*h.followed)
	}
	h.followed = &total
}

// Unfollow makes the next call of Follow a first one, so that the growth until then does not count.
func (c *Counter) Unfollow(limit string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.limits[limit]; h != nil {
		h.followed = nil
	}
}

func (c *Counter) historyOf(limit string) *history {
	if c.limits == nil {
		c.limits = map[string]*history{}
	}
	if c.limits[limit] == nil {
		c.limits[limit] = &history{example: Event{Limit: limit}}
	}
	return c.limits[limit]
}

func (h *history) add(e Event, n uint64) {
	now := time.Now()
	if now.Sub(h.began) >= window {
		h.began, h.recent = now, 0
	}
	h.total += n
	h.recent += n
	if threshold := Describe(e.Limit).Threshold; threshold == 0 || h.recent < threshold {
		return
	}
	h.reached = now
	if now.Sub(h.chosen) >= lasts {
		h.example, h.chosen = e, now
	}
}

// Read returns the limits that the counter has seen, sorted by name.
func (c *Counter) Read() []Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []Status
	for _, h := range c.limits {
		out = append(out, Status{Event: h.example, Total: h.total, Problem: time.Since(h.reached) < lasts})
	}
	slices.SortFunc(out, func(a, b Status) int { return cmp.Compare(a.Limit, b.Limit) })
	return out
}

// Totals returns the number of events for each limit of the HTTP proxy, or for each of the others. It includes those without events.
func Totals(all []Status, ofProxy bool) map[string]uint64 {
	out := map[string]uint64{}
	for name := range descriptions {
		if OfProxy(name) == ofProxy {
			out[name] = 0
		}
	}
	for _, s := range all {
		out[s.Limit] += s.Total
	}
	return out
}
