package dns

import (
	"net/netip"
	"sync"
)

// quota limits the concurrent requests of each client, so that no client starves the others, and
// those of all clients together.
type quota struct {
	limit int
	// When all clients together have crowdedAt requests, the limit per client is crowdedLimit. So
	// a few busy clients do not lock out the others.
	crowdedAt, crowdedLimit int
	// refused is called with the limit that applies when acquire fails. It is optional.
	refused func(limit int, client netip.Addr)

	mu        sync.Mutex
	perClient map[netip.Addr]int
	total     int
}

func newQuota(limit, crowded, scarce int) *quota {
	return &quota{limit: limit, crowdedAt: crowded, crowdedLimit: min(scarce, limit), perClient: map[netip.Addr]int{}}
}

// acquire returns false if the client has reached its limit. Otherwise the caller must call
// release.
func (q *quota) acquire(from netip.Addr) bool {
	limit, ok := q.take(from)
	if !ok && q.refused != nil {
		q.refused(limit, from)
	}
	return ok
}

func (q *quota) take(from netip.Addr) (limit int, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	limit = q.limit
	if q.total >= q.crowdedAt {
		limit = q.crowdedLimit
	}
	if q.perClient[from] >= limit {
		return limit, false
	}
	q.perClient[from]++
	q.total++
	return limit, true
}

func (q *quota) release(from netip.Addr) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total--
	if q.perClient[from]--; q.perClient[from] == 0 {
		delete(q.perClient, from)
	}
}
