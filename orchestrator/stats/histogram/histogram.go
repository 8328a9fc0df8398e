// Package histogram counts durations in buckets, for metrics.
package histogram

import (
	"maps"
	"sync"
	"time"
)

// Histogram counts durations. Its methods may be called concurrently.
type Histogram struct {
	mu     sync.Mutex
	counts Snapshot
}

// Snapshot is the content of a histogram.
type Snapshot struct {
	Count uint64
	Sum   time.Duration
	// Buckets maps each upper bound to the number of durations within it. The counts are cumulative.
	Buckets map[time.Duration]uint64
}

// New returns a histogram whose buckets have these upper bounds.
func New(bounds ...time.Duration) *Histogram {
	h := &Histogram{counts: Snapshot{Buckets: make(map[time.Duration]uint64, len(bounds))}}
	for _, b := range bounds {
		h.counts.Buckets[b] = 0
	}
	return h
}

// Observe counts a duration. A negative one, which differing clocks can cause, counts as zero.
func (h *Histogram) Observe(d time.Duration) {
	d = max(d, 0)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts.Count++
	h.counts.Sum += d
	for bound := range h.counts.Buckets {
		if d <= bound {
			h.counts.Buckets[bound]++
		}
	}
}

// Snapshot returns the current content.
func (h *Histogram) Snapshot() Snapshot {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := h.counts
	out.Buckets = maps.Clone(out.Buckets)
	return out
}
