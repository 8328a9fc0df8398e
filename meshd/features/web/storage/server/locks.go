package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// locks is the cluster's lock table. It exists on the leader, for one term.
type locks struct {
	// since is when the table becomes authoritative: all leases of an earlier leader have expired by then.
	since  time.Time
	ended  chan struct{}
	sweeps *tick.Demand

	mu      sync.Mutex // protects the fields below
	holders map[string]*holder
	// waiting holds the waiters of each lock, by name, in order of arrival.
	waiting map[string][]*waiter
	// held is the number of locks of each node.
	held map[string]int
}

type holder struct {
	node, token string
	until       time.Time
}

// waiter is a claim that waits for a lock.
type waiter struct {
	node, token string
	granted     chan<- struct{} // buffered, with capacity one
}

func newLocks() *locks {
	return &locks{
		since: time.Now().Add(message.Lease), ended: make(chan struct{}), sweeps: tick.NewDemand(),
		holders: map[string]*holder{}, waiting: map[string][]*waiter{}, held: map[string]int{},
	}
}

// sweepInterval is the interval between checks for expired leases.
const sweepInterval = time.Second

// run passes expired locks on to their waiters until ctx is done.
func (l *locks) run(ctx context.Context) {
	defer close(l.ended)
	defer l.sweeps.Start(ctx, func(ctx context.Context) {
		for left := true; left && tick.Wait(ctx, sweepInterval); {
			left = l.sweep()
		}
	})()
	<-ctx.Done()
}

func (l *locks) sweep() (left bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for name, h := range l.holders {
		if !h.until.After(now) {
			l.freeLocked(name)
		}
	}
	for name := range l.waiting {
		l.grantLocked(name)
	}
	return len(l.holders)+len(l.waiting) > 0
}

// claim releases, renews and requests locks, and returns the tokens of those that the node holds. If nothing changes at once, it
// waits up to req.Wait for a grant.
func (l *locks) claim(ctx context.Context, node string, req message.LockRequest) ([]string, error) {
	granted := make(chan struct{}, 1)
	if l.begin(node, req, granted) {
		granted <- struct{}{}
	}
	defer l.forget(req, granted)
	t := time.NewTimer(min(req.Wait, message.MaxWait))
	defer t.Stop()
	select {
	case <-granted:
	case <-t.C:
	case <-l.ended:
		return nil, rpc.Errorf(errdefs.ErrUnavailable, "the leader changed")
	case <-ctx.Done():
		return nil, ctx.Err() // the node retries with the same tokens, or the leases expire
	}
	return l.renew(req), nil
}

// begin processes a request without waiting. It reports whether there is a change to report to the node.
func (l *locks) begin(node string, req message.LockRequest, granted chan<- struct{}) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range req.Release {
		if h := l.holders[c.Name]; h != nil && h.token == c.Token {
			l.freeLocked(c.Name)
			l.grantLocked(c.Name)
		}
		changed = true
	}
	for _, c := range req.Claims {
		l.sweeps.Wake()
		has := l.takeLocked(node, c)
		changed = changed || has != c.Held
		if !has {
			l.waiting[c.Name] = append(l.waiting[c.Name], &waiter{node, c.Token, granted})
		}
	}
	return changed
}

// takeLocked renews a lock, or grants it if it is free. It reports whether the claim holds the lock.
func (l *locks) takeLocked(node string, c message.Lock) bool {
	now := time.Now()
	h := l.holders[c.Name]
	if h != nil && h.token != c.Token && !h.until.After(now) {
		l.freeLocked(c.Name)
		h = nil
	}
	switch {
	case h != nil && h.token == c.Token:
		h.until = now.Add(message.Lease)
		return true
	case h != nil, now.Before(l.since) && !c.Held, l.held[node] >= message.MaxLocks:
		return false
	}
	l.holdLocked(c.Name, node, c.Token)
	return true
}

func (l *locks) holdLocked(name, node, token string) {
	l.holders[name] = &holder{node, token, time.Now().Add(message.Lease)}
	l.held[node]++
}

func (l *locks) freeLocked(name string) {
	node := l.holders[name].node
	delete(l.holders, name)
	if l.held[node]--; l.held[node] == 0 {
		delete(l.held, node)
	}
}

// grantLocked gives a free lock to the request that has waited longest.
func (l *locks) grantLocked(name string) {
	if l.holders[name] != nil || time.Now().Before(l.since) {
		return
	}
	i := slices.IndexFunc(l.waiting[name], func(w *waiter) bool { return l.held[w.node] < message.MaxLocks })
	if i < 0 {
		return
	}
	w := l.waiting[name][i]
	l.holdLocked(name, w.node, w.token)
	l.removeLocked(name, func(other *waiter) bool { return other == w })
	tick.Wake(w.granted)
}

func (l *locks) removeLocked(name string, drop func(*waiter) bool) {
	if l.waiting[name] = slices.DeleteFunc(l.waiting[name], drop); len(l.waiting[name]) == 0 {
		delete(l.waiting, name)
	}
}

// forget removes the claims of a request that has ended.
func (l *locks) forget(req message.LockRequest, granted chan<- struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	names := map[string]bool{} // a request may have many claims for the same lock
	for _, c := range req.Claims {
		names[c.Name] = true
	}
	for name := range names {
		l.removeLocked(name, func(w *waiter) bool { return w.granted == granted })
	}
}

// renew renews the locks that the request's claims hold, and returns their tokens.
func (l *locks) renew(req message.LockRequest) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var held []string
	for _, c := range req.Claims {
		if h := l.holders[c.Name]; h != nil && h.token == c.Token {
			h.until = time.Now().Add(message.Lease)
			held = append(held, c.Token)
		}
	}
	return held
}
