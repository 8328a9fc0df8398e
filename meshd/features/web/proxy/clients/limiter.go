package clients

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/meshd/routing/route"
)

// MaxClients is how many clients the rate limiter of a route tracks. Each takes about 100 bytes.
const MaxClients = 100_000

// Limiter is a per-client rate limiter. An idle client may send a burst of rate.Requests requests, and after that one request
// every rate.Per/rate.Requests.
type Limiter struct {
	rate route.Rate
	mu   sync.Mutex
	// free is when each client's full burst becomes available again.
	free    map[netip.Addr]time.Time
	evicted atomic.Uint64
}

// NewLimiter returns a Limiter for a rate.
func NewLimiter(r route.Rate) *Limiter { return &Limiter{rate: r, free: map[netip.Addr]time.Time{}} }

// Allow counts a request and returns zero if it is within the limit. Otherwise it returns how long the client should wait.
func (l *Limiter) Allow(client netip.Addr, now time.Time) time.Duration {
	return l.Count(client, now, true)
}

// Count is like Allow, but counts the request only if add is set.
func (l *Limiter) Count(client netip.Addr, now time.Time, add bool) time.Duration {
	client = network(client)
	share := l.rate.Per / time.Duration(l.rate.Requests)
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.free[client]
	if free.Before(now) {
		free = now
	}
	if wait := free.Add(share).Sub(now) - l.rate.Per; wait > 0 {
		return wait
	}
	if add {
		if len(l.free) >= MaxClients {
			l.clean(now)
		}
		l.free[client] = free.Add(share)
	}
	return 0
}

// clean removes idle clients. If too many remain, it evicts arbitrary ones.
func (l *Limiter) clean(now time.Time) {
	for c, free := range l.free {
		if free.Before(now) {
			delete(l.free, c)
		}
	}
	for c := range l.free {
		if len(l.free) < MaxClients/2 {
			break
		}
		delete(l.free, c)
		l.evicted.Add(1)
	}
}

// TakeEvicted returns how many active clients were forgotten since the last call.
func (l *Limiter) TakeEvicted() uint64 { return l.evicted.Swap(0) }

// network returns the key that identifies a client: its IPv4 address, or the /64 prefix of its IPv6 address, because a client can
// choose any address in that prefix.
func network(a netip.Addr) netip.Addr {
	const subnet = 64
	if a.Is6() {
		p, _ := a.WithZone("").Prefix(subnet)
		return p.Addr()
	}
	return a
}
