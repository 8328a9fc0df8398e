// Package measure records the rate, errors and latency of HTTP requests, by service and by caller or host name.
//
// Each proxy records its requests in a [Table]. When a client asks for the figures, a manager adds up the samples of all nodes with a
// [Sum].
package measure

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// Key identifies a series. It has either a Caller, or a Host and perhaps a Path.
type Key struct {
	// Service and Caller are names of services. Caller may also be Containers or Others.
	Service string
	Caller  string `json:",omitempty"`
	// Host and Path are those of the route, so clients cannot create series. The Host of a published port is like ":8080".
	Host, Path string `json:",omitempty"`
	// Estimated is set if the load balancer has counted status lines. Such a series has no latency.
	Estimated bool `json:",omitempty"`
}

const (
	// Containers stands for all containers outside of services, whose names are often random.
	Containers = "(containers)"
	// Others stands for callers that have been removed, and for whatever exceeds maxSeries.
	Others = "(others)"
)

// Result is how a request has ended.
type Result int

// The results. Failed and Shed are errors.
const (
	Succeeded Result = iota
	Failed
	Shed
	Canceled // by the client, before a response began
	results
)

const (
	// maxSeries limits a table, except for one series of Others for each service.
	maxSeries = 1000
	// A series has the current slot and the five before, so it covers 50 to 60 seconds.
	slotTime, slots = 10 * time.Second, 6
	// idleSlots is how long a series outlives its last request.
	idleSlots = int64(time.Hour / slotTime)
)

// bounds are the upper bounds of the latency buckets in microseconds. Nodes of all versions must agree on them.
var bounds = [...]int64{
	100, 150, 200, 300, 500, 700, 1e3, 1.5e3, 2e3, 3e3, 5e3, 7e3, 1e4, 1.5e4, 2e4, 3e4, 5e4, 7e4,
	1e5, 1.5e5, 2e5, 3e5, 5e5, 7e5, 1e6, 1.5e6, 2e6, 3e6, 5e6, 7e6, 1e7, 1.5e7, 2e7, 3e7, 6e7,
}

// Counts has the number of requests by result, and of responses by latency.
type Counts struct {
	Results [results]uint64
	Buckets [len(bounds) + 1]uint64
}

// Sample has the requests of a series in the last Seconds.
type Sample struct {
	Key
	Counts
	Seconds float64
}

// totals has all requests of a series.
type totals struct {
	Counts
	seconds float64 // the sum of the latencies
}

type series struct {
	totals
	recent [slots]Counts
	used   int64 // the slot of the last request
}

// Table has the series of one proxy. The zero value is ready for concurrent use.
type Table struct {
	mu     sync.Mutex
	series map[Key]*series
	start  time.Time
	slot   int64 // counted from start
}

// Record counts a request that has ended now.
func (t *Table) Record(now time.Time, k Key, r Result, latency time.Duration) {
	bucket, _ := slices.BinarySearch(bounds[:], latency.Microseconds())
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(now)
	s := t.find(k)
	recent := &s.recent[t.slot%slots]
	s.used = t.slot
	s.Results[r]++
	recent.Results[r]++
	if r != Canceled {
		s.seconds += latency.Seconds()
		s.Buckets[bucket]++
		recent.Buckets[bucket]++
	}
}

// Count adds requests whose latency is unknown.
func (t *Table) Count(now time.Time, k Key, r Result, n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(now)
	s := t.find(k)
	s.used = t.slot
	s.Results[r] += n
	s.recent[t.slot%slots].Results[r] += n
}

func (t *Table) find(k Key) *series {
	if s := t.series[k]; s != nil {
		return s
	}
	if len(t.series) >= maxSeries {
		k = Key{Service: k.Service, Caller: Others, Estimated: k.Estimated}
	}
	if t.series[k] == nil {
		t.series[k] = &series{}
	}
	return t.series[k]
}

// advance empties the slots that have begun since the last call, and removes idle series.
func (t *Table) advance(now time.Time) {
	if t.series == nil {
		t.series, t.start = map[Key]*series{}, now
	}
	slot := int64(now.Sub(t.start) / slotTime)
	if slot <= t.slot {
		return
	}
	maps.DeleteFunc(t.series, func(_ Key, s *series) bool { return slot-s.used > idleSlots })
	for _, s := range t.series {
		for i := range min(slot-t.slot, slots) {
			s.recent[(slot-i)%slots] = Counts{}
		}
	}
	t.slot = slot
}

// Recent returns the series that had a request in about the last minute.
func (t *Table) Recent(now time.Time) (out []Sample) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(now)
	covered := now.Sub(t.start) - time.Duration(t.slot-slots+1)*slotTime
	for k, s := range t.series {
		if t.slot-s.used >= slots {
			continue
		}
		sample := Sample{Key: k, Seconds: covered.Seconds()}
		for i := range s.recent {
			addScaled(sample.Results[:], s.recent[i].Results[:], 1)
			addScaled(sample.Buckets[:], s.recent[i].Buckets[:], 1)
		}
		out = append(out, sample)
	}
	return out
}

func addScaled[T uint64 | float64](to []T, from []uint64, factor T) {
	for i, n := range from {
		to[i] += T(n) * factor
	}
}
