package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

// locks tracks the locks that this process holds or waits for. Each request to the leader carries all of them, and only one
// request is in flight at a time.
type locks struct {
	mu       sync.Mutex
	claims   []*lockCall
	released []*lockCall
	// changed is signaled when there is a change to send to the leader.
	changed chan struct{}
}

// lockCall is one call of Lock.
type lockCall struct {
	name, token string
	// once is set for TryLock: the claim is dropped unless the next reply grants it.
	once bool
	// decided is closed when the lock is granted or refused. held is valid from then on.
	decided chan struct{}
	held    bool
	// until is when the lease ends unless it is renewed.
	until time.Time
	// ended is closed when the lock was lost or released.
	ended chan struct{}
	// releaseAcked is closed when the leader has acknowledged the release.
	releaseAcked chan struct{}
}

func newLocks() *locks { return &locks{changed: make(chan struct{}, 1)} }

func (l *locks) add(name string, once bool) *lockCall {
	c := &lockCall{
		name: name, token: rand.Text(), once: once,
		decided: make(chan struct{}), ended: make(chan struct{}), releaseAcked: make(chan struct{}),
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.claims = append(l.claims, c)
	tick.Wake(l.changed)
	return c
}

// release gives up a claim, whether or not it holds the lock.
func (l *locks) release(c *lockCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseLocked(c)
}

func (l *locks) releaseLocked(c *lockCall) {
	i := slices.Index(l.claims, c)
	if i < 0 {
		return
	}
	l.claims = slices.Delete(l.claims, i, i+1)
	l.released = append(l.released, c)
	close(c.ended)
	tick.Wake(l.changed)
}

// holder returns the claim that holds the named lock, or nil.
func (l *locks) holder(name string) *lockCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.claims {
		if c.name == name && c.held {
			return c
		}
	}
	return nil
}

// Lock implements certmagic.Locker. At most one process in the cluster holds the lock.
func (s *Storage) Lock(ctx context.Context, name string) error {
	_, err := s.lock(ctx, name, false)
	return err
}

// TryLock implements certmagic.TryLocker.
func (s *Storage) TryLock(ctx context.Context, name string) (bool, error) {
	c, err := s.lock(ctx, name, true)
	return c != nil, err
}

// lock returns the claim, or nil if it was refused.
func (s *Storage) lock(ctx context.Context, name string, once bool) (*lockCall, error) {
	if name == "" || len(name) > message.MaxName {
		return nil, fmt.Errorf("the name of a lock must have 1 to %d bytes", message.MaxName)
	}
	c := s.locks.add(name, once)
	select {
	case <-c.decided:
	case <-ctx.Done():
		s.locks.release(c)
		return nil, ctx.Err()
	}
	if !c.held {
		return nil, nil
	}
	return c, nil
}

// errNotHeld is returned for a lock that this process does not hold.
var errNotHeld = errors.New("this process does not have the lock any more")

// Unlock implements certmagic.Locker.
func (s *Storage) Unlock(ctx context.Context, name string) error {
	c := s.locks.holder(name)
	if c == nil {
		return fmt.Errorf("unlock %s: %w", name, errNotHeld)
	}
	s.locks.release(c)
	ctx, cancel := context.WithTimeout(ctx, message.Lease) // by then the lease has expired anyway
	defer cancel()
	select {
	case <-c.releaseAcked:
	case <-ctx.Done():
	}
	return nil
}

// RenewLockLease implements certmagic.LockLeaseRenewer. Leases are renewed in the background, so it only reports whether the lock
// was lost.
func (s *Storage) RenewLockLease(_ context.Context, name string, _ time.Duration) error {
	if s.locks.holder(name) == nil {
		return fmt.Errorf("renew %s: %w", name, errNotHeld)
	}
	return nil
}

// Lead calls work while this process holds the named lock, so that one node at a time does the work and another takes over if it
// dies. If the lock is lost, Lead cancels the context of work and waits for the lock again. It returns when ctx is done, or when
// work returns on its own.
func (s *Storage) Lead(ctx context.Context, name string, work func(context.Context)) {
	for ctx.Err() == nil {
		c, err := s.lock(ctx, name, false)
		if err != nil {
			return
		}
		working, stop := context.WithCancel(ctx)
		go func() {
			select {
			case <-c.ended:
				stop()
			case <-working.Done():
			}
		}()
		work(working)
		lost := working.Err() != nil
		stop()
		s.locks.release(c)
		if !lost {
			return
		}
	}
}
