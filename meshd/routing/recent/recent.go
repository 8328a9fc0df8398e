// Package recent logs the results of the latest requests to each service, in the HTTP proxy and at published ports. The leader uses them to
// compare the old and the new tasks of an update; see meshd/manager/canary.
//
// A [Log] keeps the requests in order. Totals could not distinguish a bad version from an outage that began just when that version started
// to get requests.
package recent

import (
	"encoding/json"
	"hash/crc32"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Path is served by the proxy and by its node. The query maps the IDs of services to the last Report.Next, or zero. The response maps
// them to a Report.
const Path = "/recent-requests"

const (
	// Kept is the number of requests that are kept for a service. Under a higher load, the leader gets samples.
	Kept = 256
	// Span is how long requests are remembered.
	Span = minutes * time.Minute

	minutes = 5
	maxPath = 60
	// watchTime is longer than the leader takes to ask 1,000 nodes.
	watchTime = 5 * time.Second
)

// Request is a finished request.
type Request struct {
	Task   string
	Client uint16 // see Client
	Age    time.Duration
	Failed bool   `json:",omitempty"`
	Path   string `json:",omitempty"` // only if it has failed
}

// Report has the requests to a service since the last report, oldest first.
type Report struct {
	Requests []Request
	Next     uint64
	// Total and Failed count the requests of the last minutes that are no longer kept.
	Total, Failed uint32
}

// Client returns a hash of the caller's name, or else of the address. It is the same on all nodes, and too short to reveal the address.
func Client(caller string, addr netip.Addr) uint16 {
	if caller != "" {
		return hash(caller)
	}
	b := addr.As16()
	if addr.Unmap().Is6() {
		return hash(b[:8]) // one machine has a whole /64
	}
	return hash(b[12:])
}

// hash is a CRC that, unlike those of package crc32, keeps its argument off the heap.
func hash[T string | []byte](data T) uint16 {
	var sum uint32
	for i := range len(data) {
		sum = crc32.IEEETable[byte(sum)^data[i]] ^ sum>>8
	}
	return uint16(sum)
}

// CleanPath returns a short copy of a path without parameters. Visitors choose paths, so it has nothing that terminals or chats interpret.
func CleanPath(path string) string {
	if i := strings.IndexAny(path, "?;#"); i >= 0 {
		path = path[:i]
	}
	out := []byte(path[:min(len(path), maxPath)])
	for i, c := range out {
		if (c < '-' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') {
			out[i] = '_'
		}
	}
	return string(out)
}

// Log holds the requests to all services. The zero value is ready for use.
type Log struct {
	services sync.Map // of *ring, by ID
}

type ring struct {
	created time.Time
	mu      sync.Mutex
	asked   time.Time
	added   uint64
	entries []entry
	earlier [minutes]minute
}

type entry struct {
	Request
	at time.Duration // since ring.created
}

type minute struct {
	start         time.Duration // since ring.created
	total, failed uint32
}

// Add records a request that has ended now.
func (l *Log) Add(service string, r Request, now time.Time) {
	if !r.Failed {
		r.Path = ""
	}
	r.Path = CleanPath(r.Path)
	found, ok := l.services.Load(service)
	if !ok {
		found, _ = l.services.LoadOrStore(service, &ring{created: now})
	}
	found.(*ring).add(r, now)
}

func (g *ring) add(r Request, now time.Time) {
	e := entry{r, max(now.Sub(g.created), 0)}
	g.mu.Lock()
	defer g.mu.Unlock()
	i := g.added % Kept
	if g.added++; g.added <= Kept {
		g.entries = append(g.entries, e)
		return
	}
	old := &g.entries[i]
	m := &g.earlier[old.at/time.Minute%minutes]
	if start := old.at.Truncate(time.Minute); m.start != start {
		*m = minute{start: start}
	}
	if m.total++; old.Failed {
		m.failed++
	}
	*old = e
}

func (g *ring) report(from uint64) Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked = time.Now()
	base, now := uint64(g.created.UnixNano()), time.Since(g.created) // a new process continues with higher numbers
	out := Report{Next: base + g.added}
	for i := max(from, out.Next-uint64(len(g.entries))); i < out.Next; i++ {
		e := g.entries[(i-base)%Kept]
		if e.Age = now - e.at; e.Age < Span {
			out.Requests = append(out.Requests, e.Request)
		}
	}
	for _, m := range g.earlier {
		if now-m.start < Span {
			out.Total, out.Failed = out.Total+m.total, out.Failed+m.failed
		}
	}
	return out
}

// Watched reports whether the leader has just asked for the requests to a service.
func (l *Log) Watched(service string) bool {
	found, ok := l.services.Load(service)
	if !ok {
		return false
	}
	g := found.(*ring)
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.asked) < watchTime
}

// Prune forgets the services that have had no request for Span.
func (l *Log) Prune() {
	for id, found := range l.services.Range {
		g := found.(*ring)
		g.mu.Lock()
		if g.added > 0 && time.Since(g.created)-g.entries[(g.added-1)%Kept].at > Span {
			l.services.Delete(id)
		}
		g.mu.Unlock()
	}
}

// ServeHTTP serves Path.
func (l *Log) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_ = json.NewEncoder(w).Encode(l.Reports(r.URL.Query()))
}

// Reports answers a query of Path.
func (l *Log) Reports(query url.Values) map[string]Report {
	out := map[string]Report{}
	for id, values := range query {
		if found, ok := l.services.Load(id); ok {
			from, _ := strconv.ParseUint(values[0], 10, 64) // zero selects all
			out[id] = found.(*ring).report(from)
		}
	}
	return out
}
