package agenttest

import (
	"sync"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/fence/guard"
)

// Guard is a fake agent.Guard. It kills the containers of an Engine at the last possible moment, as if they ignored their stop signal. It
// outlives agents.
type Guard struct {
	engine *Engine
	boot   time.Time

	mu     sync.Mutex
	leases []guard.Lease
	timers []*time.Timer
	err    error
}

// NewGuard returns a guard without leases.
func NewGuard(e *Engine) *Guard { return &Guard{engine: e, boot: time.Now()} }

// Fail makes Set fail with err. A nil err makes it succeed again.
func (g *Guard) Fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.err = err
}

// Now implements agent.Guard.
func (g *Guard) Now() time.Duration { return time.Since(g.boot) }

// Leases implements agent.Guard.
func (g *Guard) Leases() ([]guard.Lease, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leases, nil
}

// Set implements agent.Guard.
func (g *Guard) Set(leases []guard.Lease) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return g.err
	}
	for _, t := range g.timers {
		t.Stop()
	}
	g.leases, g.timers = leases, nil
	for _, l := range leases {
		g.timers = append(g.timers, time.AfterFunc(l.Kill-g.Now(), func() { g.Kill(l.Container) }))
	}
	return nil
}

// Kill implements agent.Guard.
func (g *Guard) Kill(container string) {
	g.engine.change(taskOf(container), func(c *fakeContainer) {
		if c.State == agent.ContainerRunning {
			c.State, c.exit = agent.ContainerExited, agent.Exit{Code: 137}
		}
	})
}
