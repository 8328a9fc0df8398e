package proxy

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
)

const (
	// healthInterval is the check interval after a success, and healthRetry after a failure.
	healthInterval, healthRetry = 5 * time.Second, time.Second
	// healthTime is the timeout of a check.
	healthTime = 5 * time.Second
	// healthFailures is how many consecutive checks must fail before a task is marked unhealthy.
	healthFailures = 2
)

// health runs the active health checks of a route's tasks.
type health struct {
	host, path string

	mu     sync.RWMutex
	checks map[*backend]*check
}

// check is the state of one task.
type check struct {
	cancel context.CancelFunc
	passes bool // false until the first successful check
}

func newHealth(host, path string) *health {
	return &health{host: host, path: path, checks: map[*backend]*check{}}
}

// set starts checks for new backends and stops those for backends that are not listed.
func (h *health) set(backends []weighted) {
	h.mu.Lock()
	defer h.mu.Unlock()
	current := map[*backend]bool{}
	for _, b := range backends {
		current[b.backend] = true
		if h.checks[b.backend] == nil {
			ctx, cancel := context.WithCancel(context.Background())
			h.checks[b.backend] = &check{cancel: cancel}
			go h.run(ctx, b.backend)
		}
	}
	for b, c := range h.checks {
		if !current[b] {
			c.cancel()
			delete(h.checks, b)
		}
	}
}

func (h *health) passes(b *backend) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	c := h.checks[b]
	return c != nil && c.passes
}

func (h *health) run(ctx context.Context, b *backend) {
	failures := 0
	for ctx.Err() == nil {
		wait := healthInterval
		if h.probe(ctx, b) {
			failures = 0
		} else {
			failures++
			wait = min(healthRetry, retryPause/10+time.Since(b.created)/8) // clients may wait for a new task
		}
		if failures == 0 || failures == healthFailures {
			h.mu.Lock()
			if c := h.checks[b]; c != nil {
				c.passes = failures == 0
			}
			h.mu.Unlock()
		}
		tick.Sleep(ctx, wait)
	}
}

// probe sends one health check and reports whether the response status is below 400.
func (h *health) probe(ctx context.Context, b *backend) bool {
	ctx, cancel := context.WithTimeout(ctx, healthTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.addr.String()+h.path, nil)
	if err != nil {
		return false
	}
	req.Host, req.Close = h.host, true // an open connection could keep the service awake
	req.Header.Set("User-Agent", "meshd health check")
	res, err := b.ask(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, upstream.MaxResponseHeader) // so that the task sees no reset
	return res.StatusCode < http.StatusBadRequest
}
