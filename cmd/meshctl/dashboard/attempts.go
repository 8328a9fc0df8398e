package dashboard

import (
	"hash/maphash"
	"net/netip"
	"time"

	"golang.org/x/time/rate"
)

// Limits of login attempts.
const (
	// loginBurst is the number of attempts that an address may make without waiting.
	loginBurst = 20
	// loginInterval is the time between attempts once the burst is used up.
	loginInterval = 10 * time.Second
	// namesFactor scales the per-address limits to give the limits per user name, so that a single address cannot lock out a user.
	namesFactor = 5
	// limiters is the number of rate limiters in each hash table.
	limiters = 4096
)

// attempts rate-limits logins by address and by user name. Clients control both keys, so it uses fixed-size hash tables, in which
// colliding keys share a limiter. The random seed prevents deliberate collisions.
type attempts struct {
	seed             maphash.Seed
	addresses, names [limiters]*rate.Limiter
}

func newAttempts() *attempts {
	a := &attempts{seed: maphash.MakeSeed()}
	for i := range limiters {
		a.addresses[i] = rate.NewLimiter(rate.Every(loginInterval), loginBurst)
		a.names[i] = rate.NewLimiter(rate.Every(loginInterval/namesFactor), loginBurst*namesFactor)
	}
	return a
}

// take counts an attempt. It returns zero if the attempt is allowed, or else how long the client must wait.
func (a *attempts) take(addr netip.Addr, name string) time.Duration {
	if wait := reserve(a.addresses[maphash.String(a.seed, sourceOf(addr))%limiters]); wait > 0 {
		return wait
	}
	return reserve(a.names[maphash.String(a.seed, name)%limiters])
}

// sourceOf returns the rate-limiting key of an address: the IPv4 address, or the /64 prefix for IPv6, where one host has many
// addresses.
func sourceOf(addr netip.Addr) string {
	network := addr.Unmap().WithZone("")
	if network.Is6() {
		prefix, _ := network.Prefix(64)
		network = prefix.Addr()
	}
	return network.String()
}

func reserve(l *rate.Limiter) time.Duration {
	r := l.Reserve()
	wait := r.Delay()
	if wait > 0 {
		r.Cancel()
	}
	return wait
}
