package connections

import (
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/enforce"
)

const (
	day = 24 * time.Hour
	// maxLearned and maxKeptDenied limit the entries of the two tables.
	maxLearned, maxKeptDenied = 20_000, 4000
	// maxCounters limits the series of a metric. Further pairs share one for each verdict.
	maxCounters = 500
	// MaxDenied limits the entries in a report of denied connections.
	MaxDenied = 1000
	// DeniedAge is how long they are kept.
	DeniedAge = 3 * day
)

var (
	// learnedLimits keeps the connections of monthly jobs, and beside a scan those of weekly ones.
	learnedLimits = limits{entries: maxLearned, age: 35 * day, crowdedAge: 8 * day}
	deniedLimits  = limits{entries: maxKeptDenied, age: DeniedAge, crowdedAge: 10 * time.Minute}
)

// Recorder is the record of one node.
type Recorder struct {
	path string
	log  *slog.Logger
	wake *tick.Demand
	// writing is held while the file changes. Connections are recorded meanwhile.
	writing sync.Mutex

	mu sync.Mutex
	// learned has the connections of services in audit mode, and denied those that no rule allows.
	learned, denied *table
	lost            time.Time
	counters        Counters
	// changed says that the file is out of date.
	changed bool
}

// Counters count since the start of the process.
type Counters struct {
	Denied map[Series]uint64
	Lost   uint64
}

// Series has the names of two services, or the kinds of other ends.
type Series struct {
	From, To string
	Refused  bool
}

// Record adds what the filter has seen, and the number of connections that it has missed.
func (r *Recorder) Record(seen []enforce.Seen, lost uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := wallClock()
	if lost > 0 {
		r.lose(lost)
	}
	for _, s := range seen {
		if countsAsDenied(s) {
			r.deny(Entry{keyOf(s), now, now, s.Count})
		}
		for _, k := range learnedKeys(s) {
			r.add(r.learned, Entry{Key: k, First: now, Last: now})
		}
	}
}

// Lookup adds a query for an outside name that was refused, or that comes from a workload in audit mode.
func (r *Recorder) Lookup(w *policy.Workload, name string, refused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := wallClock()
	k := Key{From: workloadPeer(w), To: policy.Peer{Kind: policy.Name, Name: name[:min(len(name), maxText)]}, Lookup: true}
	if refused {
		k.Refused, k.Reason = true, BySource
		r.deny(Entry{k, now, now, 1})
	} else if audited(w) {
		r.add(r.learned, Entry{Key: k, First: now, Last: now})
	}
}

// Metadata adds a TCP connection to a metadata service that was refused.
func (r *Recorder) Metadata(from policy.Peer, to netip.AddrPort) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := wallClock()
	from.Name = from.Name[:min(len(from.Name), maxText)]
	k := Key{From: from, To: addressPeer(to.Addr()), Protocol: policy.TCP, Port: to.Port(), Refused: true, Reason: ByMetadata}
	r.deny(Entry{k, now, now, 1})
}

// wallClock returns the time as it is after a restart, without a monotonic reading.
func wallClock() time.Time { return time.Now().UTC() }

// Merge adds what another node has learned. Repeating it changes nothing.
func (r *Recorder) Merge(entries []Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries {
		e.Count = 0
		r.add(r.learned, e)
	}
}

func (r *Recorder) deny(e Entry) {
	r.add(r.denied, e)
	s := Series{seriesName(e.From), seriesName(e.To), e.Refused}
	if _, known := r.counters.Denied[s]; !known && len(r.counters.Denied) >= maxCounters {
		s.From, s.To = "(other)", "(other)"
	}
	r.counters.Denied[s] += e.Count
}

func seriesName(p policy.Peer) string {
	switch p.Kind {
	case policy.Service:
		return p.Name
	case policy.Container, policy.Device, policy.Node:
		return "(" + string(p.Kind) + ")"
	default:
		return "(outside)"
	}
}

func (r *Recorder) add(t *table, e Entry) {
	before := len(t.rows)
	if !t.add(e) {
		r.lose(max(e.Count, 1))
	}
	r.touch(len(t.rows) > before)
}

func (r *Recorder) lose(n uint64) {
	r.touch(r.lost.IsZero())
	r.lost = wallClock()
	r.counters.Lost += n
}

// Learned returns the connections of services in audit mode since a time.
func (r *Recorder) Learned(since time.Time) Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Report{Entries: r.learned.since(since), Now: wallClock(), Lost: r.lost}
}

// Has reports whether a key was learned.
func (r *Recorder) Has(k Key) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, found := r.learned.rows[k]
	return found
}

// Denied returns the connections that no rule has allowed, from and to a service, or all if service is empty.
func (r *Recorder) Denied(service string) Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.DeleteFunc(r.denied.since(time.Time{}), func(e Entry) bool { return service != "" && !e.Involves(service) })
	return Report{Entries: all[:min(len(all), MaxDenied)], Now: wallClock(), Lost: r.lost, Truncated: len(all) > MaxDenied}
}

// Counters returns the values for metrics.
func (r *Recorder) Counters() Counters {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Counters{maps.Clone(r.counters.Denied), r.counters.Lost}
}
