package dns

import (
	"net/netip"
	"sync"
)

// clientLocks lets each client have one large answer processed at a time, so that no client uses all CPUs. A small query may
// cause an answer that takes milliseconds.
type clientLocks struct {
	mu      sync.Mutex
	clients map[netip.Addr]*clientLock
}

type clientLock struct {
	sync.Mutex
	users int // goroutines that hold the lock or wait for it
}

// take acquires the client's lock, and returns a function that releases it.
func (t *clientLocks) take(client netip.Addr) (release func()) {
	t.mu.Lock()
	if t.clients == nil {
		t.clients = map[netip.Addr]*clientLock{}
	}
	own := t.clients[client]
	if own == nil {
		own = &clientLock{}
		t.clients[client] = own
	}
	own.users++
	t.mu.Unlock()
	own.Lock()
	return func() {
		own.Unlock()
		t.mu.Lock()
		defer t.mu.Unlock()
		if own.users--; own.users == 0 {
			delete(t.clients, client)
		}
	}
}
