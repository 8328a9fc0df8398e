package enforce

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

const (
	// eventPeriod is how often events are read.
	eventPeriod = time.Second
	// The filter is repaired, and its connections are reviewed, after so many such periods.
	repairEvery, reviewEvery = 10, 300
)

// Start reads events, repairs the filter and retries what has failed, in the background and only while there is a policy.
func (e *Enforcer) Start(ctx context.Context) (stop func()) {
	return e.started.Start(ctx, e.runWhileActive)
}

// runWhileActive takes e.mu itself.
func (e *Enforcer) runWhileActive(ctx context.Context) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	damaged := make(chan struct{}, 1)
	if e.cfg.Watch != nil {
		watcher.Go(func() { e.watch(ctx, func() { tick.Wake(damaged) }) })
	}
	for period := 0; e.Active(); {
		select {
		case <-ctx.Done():
			return
		case <-damaged:
			e.repair(true)
		case <-time.After(tick.Next(eventPeriod)):
			e.Flush()
			if period++; period%repairEvery == 0 {
				e.repair(period%reviewEvery == 0)
			}
		}
	}
}

// watch does not need e.mu. A watcher ends when it loses messages, and is started again.
func (e *Enforcer) watch(ctx context.Context, changed func()) {
	for {
		err := e.cfg.Watch(ctx, changed)
		changed()
		if !tick.Sleep(ctx, eventPeriod) {
			return
		}
		e.cfg.Logger.Debug("lost notifications about network policy", "error", err)
	}
}

// repair takes e.mu itself.
func (e *Enforcer) repair(review bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.changes.due = e.changes.due || review
	if err := cmp.Or(e.apply(), e.settle()); err != nil {
		e.cfg.Logger.Error("network policy is not in force", "error", err)
	}
}
