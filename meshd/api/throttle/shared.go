// Package throttle limits the load from API requests that a manager fans out to many nodes.
//
// [Queue] limits how many such requests run at the same time. [Shared] lets concurrent requests share the result of one call.
package throttle

import (
	"context"
	"sync"
)

// Shared runs a function once for all concurrent requests, so that several clients do not cause more work for the nodes
// than one.
type Shared[T any] struct {
	mu      sync.Mutex
	current *call[T] // nil if no call is running
}

type call[T any] struct {
	waiting int // number of requests, guarded by Shared.mu
	cancel  context.CancelFunc
	done    chan struct{}
	result  T // set before done is closed
	err     error
}

// Do returns the result of fn, or that of a call that is already running. The context of fn ends when all requests that wait
// for it have ended. The last of them returns only after fn.
func (s *Shared[T]) Do(ctx context.Context, fn func(context.Context) (T, error)) (T, error) {
	s.mu.Lock()
	c := s.current
	if c == nil {
		shared, cancel := context.WithCancel(context.WithoutCancel(ctx))
		c = &call[T]{cancel: cancel, done: make(chan struct{})}
		s.current = c
		go func() {
			defer close(c.done)
			c.result, c.err = fn(shared)
			s.forget(c)
		}()
	}
	c.waiting++
	s.mu.Unlock()
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	s.mu.Lock()
	c.waiting--
	last := c.waiting == 0
	if last && s.current == c {
		s.current = nil
	}
	s.mu.Unlock()
	if last {
		c.cancel()
		<-c.done
	}
	if err := ctx.Err(); err != nil {
		var zero T
		return zero, err
	}
	return c.result, c.err
}

// forget makes later requests start a new call.
func (s *Shared[T]) forget(c *call[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == c {
		s.current = nil
	}
}
