package storage

import (
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

const (
	// requestTimeout is how long a reply may take in addition to LockRequest.Wait.
	requestTimeout = 3 * time.Second
	// requestPause is the shortest time between two requests for locks.
	requestPause = 50 * time.Millisecond
	// releaseTimeout is the timeout for releasing the locks at shutdown.
	releaseTimeout = 2 * time.Second
)

// claim requests, renews and releases locks until ctx ends.
func (s *Storage) claim(ctx context.Context) {
	defer s.releaseAll(ctx)
	for pause := backoff(); ctx.Err() == nil; {
		req, released := s.locks.request(time.Now())
		if len(req.Claims)+len(req.Release) == 0 {
			s.lockErr.Store(nil)
			select {
			case <-s.locks.changed:
			case <-ctx.Done():
			}
			continue
		}
		began := time.Now()
		reply, interrupted, err := s.requestLocks(ctx, req)
		switch {
		case err == nil:
			if len(reply.Held) > 0 {
				s.settle(ctx, reply.Index) // before the new holders continue
			}
			s.locks.apply(req, reply, released, began)
			s.lockErr.Store(nil)
			pause.Reset()
		case !interrupted:
			s.lockErr.Store(&err)
			s.log.Debug("locks not renewed", "error", err)
			tick.Sleep(ctx, pause.Next())
		}
		tick.Sleep(ctx, requestPause-time.Since(began))
	}
}

// requestLocks sends a request. It is interrupted if the local claims change, so that the leader learns of the change at once.
func (s *Storage) requestLocks(ctx context.Context, req message.LockRequest) (reply message.LockReply, interrupted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, req.Wait+requestTimeout)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = s.post(ctx, message.PathLock, req, &reply)
	}()
	select {
	case <-done:
	case <-s.locks.changed:
		interrupted = true
		cancel()
		<-done
	}
	return reply, interrupted, err
}

func (s *Storage) releaseAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	s.locks.releaseAll()
	req, released := s.locks.request(time.Now())
	if len(req.Release) == 0 {
		return
	}
	began := time.Now()
	reply, _, err := s.requestLocks(ctx, req)
	if err != nil {
		s.log.Debug("locks not released", "error", err)
		return
	}
	s.locks.apply(req, reply, released, began)
}

func (l *locks) releaseAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range slices.Clone(l.claims) {
		l.releaseLocked(c)
	}
	select {
	case <-l.changed:
	default:
	}
}

// request returns the next request and the claims that it releases. It drops locks whose leases have expired.
func (l *locks) request(now time.Time) (req message.LockRequest, released []*lockCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select { // the request contains all changes
	case <-l.changed:
	default:
	}
	req.Wait = message.MaxWait
	l.claims = slices.DeleteFunc(l.claims, func(c *lockCall) bool {
		lost := c.held && !now.Before(c.until)
		if lost {
			close(c.ended)
		}
		return lost
	})
	for _, c := range l.claims[:min(len(l.claims), message.MaxLocks)] {
		req.Claims = append(req.Claims, message.Lock{Name: c.name, Token: c.token, Held: c.held})
		if c.held {
			req.Wait = min(req.Wait, message.Renewal)
		}
		if c.once && !c.held {
			req.Wait = 0
		}
	}
	released = l.released[:min(len(l.released), message.MaxLocks)]
	for _, c := range released {
		req.Release = append(req.Release, message.Lock{Name: c.name, Token: c.token})
	}
	return req, released
}

// apply processes the reply to req, which was sent at the time sent.
func (l *locks) apply(req message.LockRequest, reply message.LockReply, released []*lockCall, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range released {
		close(c.releaseAcked)
	}
	l.released = slices.Clone(l.released[len(released):])
	asked, held := map[string]bool{}, map[string]bool{}
	for _, c := range req.Claims {
		asked[c.Token] = true
	}
	for _, token := range reply.Held {
		held[token] = true
	}
	l.claims = slices.DeleteFunc(l.claims, func(c *lockCall) bool {
		has := held[c.token]
		switch {
		case !asked[c.token]:
			return false
		case has && c.held:
			c.until = sent.Add(message.Lease)
		case has: // granted at some time during the request, and renewed at once
			c.held, c.until = true, time.Now().Add(message.Lease/2)
			close(c.decided)
		case c.held:
			close(c.ended)
			return true
		case c.once:
			close(c.decided)
			return true
		}
		return false
	})
}
