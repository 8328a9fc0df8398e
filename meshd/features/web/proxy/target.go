package proxy

import (
	"crypto/sha256"
	"encoding/hex"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/internet"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/features/web/proxy/login"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
)

// target is a route of a service with its backends. It is immutable; each state creates new targets.
type target struct {
	*route.Route
	service  struct{ ID, Name string } // a copy, so that a long-lived request does not keep the whole state alive
	key      string                    // identifies the route across states
	backends []weighted
	heaviest uint32 // the largest weight
	problem  string // why the route cannot be served, or empty
	// emptySince is when the route lost its last available task, or zero if it has one.
	emptySince time.Time
	held       bool    // see routing.Service
	callee     *callee // nil for a route
	noPrimary  bool
	sleep      routing.Sleep

	addresses []netip.Addr      // of this node, which Publish selects
	tunnel    netip.Prefix      // routing.State.Devices
	devices   []netip.Addr      // those that may use the route
	auth      *authServer       // nil without forward authentication
	untrusted route.HeaderNames // identity headers, which clients must not set
	clientCA  *login.ClientCA   // nil if clients need no certificate

	// These fields carry over from state to state.
	stats   *stats
	gauge   *useGauge        // of the service
	limiter *clients.Limiter // nil without a limit
	users   *login.Users     // nil if there is no password
	health  *health          // nil without a health check
}

type weighted struct {
	*backend
	weight uint32
}

// cookieOf returns the sticky cookie value for a task. It does not reveal the task's ID.
func cookieOf(task string) string {
	sum := sha256.Sum256([]byte("mesh.http.sticky " + task))
	const length = 12
	return hex.EncodeToString(sum[:length])
}

// draws is how many random backends sample tries before it scans all of them.
const draws = 8

// pick returns the backend for a request: the one that the sticky cookie identifies, or else the less loaded of two random ones,
// relative to weight. Calls choose among those with the fewest unanswered requests.
// It returns nil if all backends have been tried. The caller must call send on the result.
func (t *target) pick(cookie string, tried []*backend) *backend {
	if cookie != "" {
		for _, b := range t.backends {
			if b.cookie == cookie && !slices.Contains(tried, b.backend) && t.isHealthy(b.backend) && b.enter() {
				return b.backend
			}
		}
	}
	now := time.Now().UnixNano()
	good := func(b *backend) bool { return b.suspect.Load() < now && t.isHealthy(b) }
	untried := func(b *backend) bool { return !b.closed.Load() && !slices.Contains(tried, b) }
	near := func(b *backend) bool { return !b.distant.Load() && good(b) }
	for {
		var best weighted
		if t.callee != nil {
			least := t.leastWaiting(near)
			best = t.betterOfTwo(tried, func(b *backend) bool { return near(b) && b.waiting() <= least })
		}
		if best.backend == nil {
			best = t.betterOfTwo(tried, near)
		}
		if best.backend == nil {
			best = t.betterOfTwo(tried, good)
		}
		if best.backend == nil {
			// Every task is suspect or unhealthy. One that fails its health check is still better than none.
			if best = t.any(func(b *backend) bool { return untried(b) && t.isHealthy(b) }); best.backend == nil {
				best = t.any(untried)
			}
		}
		if best.backend == nil || best.enter() {
			return best.backend
		}
	}
}

// leastWaiting returns the lowest result of waiting among the backends that satisfy good.
func (t *target) leastWaiting(good func(*backend) bool) float64 {
	least := math.Inf(1)
	for _, b := range t.backends {
		if least > 0 && b.weight > 0 && good(b.backend) {
			least = min(least, b.waiting())
		}
	}
	return least
}

// waiting returns the number of unanswered requests, relative to weight. Open streams do not count, because they are often idle.
func (b *backend) waiting() float64 {
	return float64(b.awaitingHeader.Load()) / float64(max(b.share.Load(), 1))
}

func (t *target) betterOfTwo(tried []*backend, good func(*backend) bool) weighted {
	one, other := t.sample(tried, good), t.sample(tried, good)
	if one.backend == nil || other.backend != nil && other.active.Load()*int64(one.weight) < one.active.Load()*int64(other.weight) {
		return other
	}
	return one
}

// sample returns a weighted random backend that satisfies good and has not been tried.
func (t *target) sample(tried []*backend, good func(*backend) bool) weighted {
	use := func(b *backend) bool { return !b.closed.Load() && !slices.Contains(tried, b) && good(b) }
	if len(t.backends) == 0 {
		return weighted{}
	}
	for range draws {
		b := t.backends[rand.IntN(len(t.backends))]
		if use(b.backend) && (b.weight == t.heaviest || rand.Uint32N(t.heaviest) < b.weight) {
			return b
		}
	}
	return t.any(use)
}

// any returns a weighted random backend that satisfies use, or the zero value if there is none.
func (t *target) any(use func(*backend) bool) weighted {
	var total uint32
	var chosen weighted
	for _, b := range t.backends {
		if b.weight == 0 || !use(b.backend) {
			continue
		}
		if total += b.weight; rand.Uint32N(total) < b.weight {
			chosen = b
		}
	}
	return chosen
}

// speaksHTTP2 reports whether the tasks may get requests in HTTP/2.
func (t *target) speaksHTTP2() bool { return t.Protocol == route.H2C || t.Protocol == route.HTTPS }

// isHealthy reports whether a task passes its health check, and is not ejected.
func (t *target) isHealthy(b *backend) bool {
	return (t.health == nil || t.health.passes(b)) && !b.record.Ejected()
}

// available reports whether the target has a task for new requests.
func (t *target) available() bool {
	return t.problem == "" && slices.ContainsFunc(t.backends, func(b weighted) bool { return b.weight > 0 && !b.closed.Load() })
}

// waking reports whether the target sleeps, or is expected to have a task soon.
func (t *target) waking() bool {
	return t.problem == "" && (t.sleep.Sleeping || time.Since(t.emptySince) < t.sleep.Wait)
}

// has reports whether a sticky cookie identifies one of the target's open backends.
func (t *target) has(cookie string) bool {
	return slices.ContainsFunc(t.backends, func(b weighted) bool { return b.cookie == cookie && !b.closed.Load() })
}

// published reports whether the route is served on the address at which a request arrived.
func (t *target) published(r *http.Request) bool {
	if t.tunnel.IsValid() {
		if from := clients.ParsePort(r.RemoteAddr).Addr(); t.tunnel.Contains(from) {
			return slices.Contains(t.devices, from)
		}
	}
	if t.Publish == "" {
		return true
	}
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && slices.Contains(t.addresses, clients.Address(local))
}

// allowed reports whether a client's network may use the route at a place. The unspecified address stands for an unknown client.
func (t *target) allowed(at *place, client netip.Addr) bool {
	if len(t.Allow) == 0 {
		return !at.private || t.tunnel.Contains(client) || !internet.HasAddr(client) && !client.IsUnspecified()
	}
	return slices.ContainsFunc(t.Allow, func(p netip.Prefix) bool { return p.Contains(client) })
}
