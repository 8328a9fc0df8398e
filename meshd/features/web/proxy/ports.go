package proxy

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// This file finds the declared ports at which no task listens. The proxy's listener would accept their connections, and a client that waits
// for the port would go on too early. So connections to a port stay away from the proxy until a task is known to listen. If one does
// already, that only delays them.

// probeTime is how long a state may wait for probes, and maxProbes how many tasks of a port are probed at once.
const probeTime, maxProbes = 50 * time.Millisecond, 16

// noteDial records what an attempt to connect has shown.
func (b *backend) noteDial(err error) {
	if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
		b.listens.Store(err == nil)
	}
}

// portStates says for some destinations whether they are closed. Each is probed once, from the first caller that may call it.
type portStates map[netip.AddrPort]bool

// closed returns those of a caller's destinations that are closed.
func (s portStates) closed(v *view, from *caller, calls []netip.AddrPort) (ports []netip.AddrPort) {
	for _, to := range calls {
		closed, known := s[to]
		if c := v.callees[to]; !known && c != nil {
			closed = !c.http1.isOpen(from)
			s[to] = closed
		}
		if closed {
			ports = append(ports, to)
		}
	}
	return ports
}

// isOpen reports whether a task listens, or requests would wait for one.
func (t *target) isOpen(from *caller) bool {
	listens := func(b weighted) bool { return b.listens.Load() }
	waits := t.held || t.sleep.Wait > 0
	if !waits && !slices.ContainsFunc(t.backends, listens) {
		t.probe(from)
	}
	if waits || slices.ContainsFunc(t.backends, listens) {
		t.stats.listened = time.Now()
	}
	return time.Since(t.stats.listened) < waitTime
}

// probe tries some tasks. Those that respond slowly count in a later round.
func (t *target) probe(from *caller) {
	done, started := make(chan struct{}, maxProbes), 0
	for _, i := range rand.Perm(len(t.backends))[:min(len(t.backends), maxProbes)] {
		b := t.backends[i].backend
		if _, running := from.probes.LoadOrStore(b, nil); running {
			continue
		}
		started++
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), dialTime)
			defer cancel()
			b.noteDial(from.Probe(ctx, b.addr))
			from.probes.Delete(b)
			done <- struct{}{}
		}()
	}
	for limit := time.After(probeTime); started > 0; started-- {
		select {
		case <-done:
		case <-limit:
			return
		}
	}
}

// recheckAfter returns the time until the closed ports are probed again. A task or a caller that has just started is about to be ready.
func (s portStates) recheckAfter(v *view) time.Duration {
	const shortest = 10 * time.Millisecond
	for to, closed := range s {
		if closed && len(v.callees[to].http1.backends) > 0 {
			return shortest + time.Since(v.created)/200
		}
	}
	return math.MaxInt64
}
