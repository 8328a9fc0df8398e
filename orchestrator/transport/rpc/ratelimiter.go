package rpc

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/time/rate"
)

// maxRateWait is the maximum time that a RateLimiter delays a request. It is shorter than the
// timeouts of callers.
const maxRateWait = 2 * time.Second

// RateLimiter limits requests per node. Nodes are authenticated, so none can use up the limit of
// another one.
type RateLimiter struct {
	perSecond rate.Limit
	burst     int

	mu        sync.Mutex // protects the fields below
	nodes     map[string]*rate.Limiter
	cleanupAt int // number of nodes at which idle ones are removed
}

// NewRateLimiter returns a RateLimiter that allows each node a burst, and perSecond afterwards.
func NewRateLimiter(perSecond float64, burst int) *RateLimiter {
	return &RateLimiter{perSecond: rate.Limit(perSecond), burst: burst, nodes: map[string]*rate.Limiter{}, cleanupAt: 64}
}

// Wait waits until a node may use n units, or its burst if that is less. If that would take
// longer than maxRateWait, it immediately returns errdefs.ErrResourceExhausted.
func (p *RateLimiter) Wait(ctx context.Context, node string, n int) error {
	r := p.of(node).ReserveN(time.Now(), min(n, p.burst))
	delay := r.Delay()
	switch {
	case delay == 0:
		return nil
	case delay > maxRateWait:
		r.Cancel()
		return Errorf(errdefs.ErrResourceExhausted, "too many requests from node %s; try again in a few seconds", node)
	}
	t := time.NewTimer(delay)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		r.Cancel()
		return ctx.Err()
	}
}

// Allow reports whether a node may use one unit now.
func (p *RateLimiter) Allow(node string) bool { return p.of(node).Allow() }

func (p *RateLimiter) of(node string) *rate.Limiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.nodes[node]
	if l == nil {
		if len(p.nodes) >= p.cleanupAt {
			maps.DeleteFunc(p.nodes, func(_ string, l *rate.Limiter) bool { return l.Tokens() >= float64(p.burst) })
			p.cleanupAt = 2*len(p.nodes) + 64
		}
		l = rate.NewLimiter(p.perSecond, p.burst)
		p.nodes[node] = l
	}
	return l
}
