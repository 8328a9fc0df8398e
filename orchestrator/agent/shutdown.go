package agent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/orchestrator/tasklife"
)

// stopPoll is the interval at which a shutdown checks its progress.
const stopPoll = 50 * time.Millisecond

// ShutDown ends the tasks of this node before the machine shuts down. It tells the managers,
// which start replacements on other nodes and end the tasks here, as they do when a node is
// drained: each task gets its SIGTERM when no node sends connections to it any more. If the
// managers do not end all tasks in time, ShutDown calls isolate, which must keep other nodes
// from sending connections here, and ends the remaining tasks itself.
//
// It returns when no task runs and the managers know that, or when ctx ends. This node gets no
// further tasks until a new agent starts. If the agent has just started, ShutDown waits until
// the engine has listed the running containers.
func (a *Agent) ShutDown(ctx context.Context, isolate func(context.Context)) error {
	a.stopping.Store(true)
	a.Announce()
	select {
	case <-a.adopted:
	case <-ctx.Done():
		return fmt.Errorf("the engine has not listed the running tasks: %w", context.Cause(ctx))
	}
	known := waitFor(ctx, a.cfg.ManagerTimeout, func() bool { return a.cluster.isStopping(a.cfg.NodeID) || len(a.unfinished()) == 0 })
	if !(known && waitFor(ctx, a.cfg.MoveTimeout, func() bool { return len(a.notStopping()) == 0 })) && ctx.Err() == nil {
		a.log.Warn("managers did not shut down all tasks in time, stopping them", "tasks", len(a.notStopping()), "told", known)
		isolate(ctx)
		for _, w := range a.notStopping() {
			w.end()
		}
	}
	if err := a.stopOrphans(ctx); err != nil {
		return fmt.Errorf("cannot stop containers without an assignment: %w", err)
	}
	for !waitFor(ctx, a.cfg.ManagerTimeout, func() bool { return len(a.unfinished()) == 0 }) {
		if ctx.Err() != nil {
			return fmt.Errorf("%d tasks still run: %w", len(a.unfinished()), context.Cause(ctx))
		}
	}
	if !waitFor(ctx, a.cfg.ManagerTimeout, a.reports.delivered) {
		a.log.Warn("managers have not received the final task statuses")
	}
	return nil
}

// stopOrphans stops the containers without a saved assignment. No manager has sent the current
// assignments since this agent started.
func (a *Agent) stopOrphans(ctx context.Context) error {
	a.mu.Lock()
	orphans := slices.Collect(maps.Values(a.orphans))
	clear(a.orphans)
	a.mu.Unlock()
	var g errgroup.Group
	for _, c := range orphans {
		if c.State == ContainerRunning {
			g.Go(func() error { return a.cfg.Runner.Stop(ctx, c.ID, nil) })
		}
	}
	return g.Wait()
}

// waitFor waits until ok returns true. It returns false if that does not happen within limit.
func waitFor(ctx context.Context, limit time.Duration, ok func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	poll := time.NewTicker(stopPoll)
	defer poll.Stop()
	for !ok() {
		select {
		case <-ctx.Done():
			return ok()
		case <-poll.C:
		}
	}
	return true
}

// unfinished returns the workers whose tasks have not ended.
func (a *Agent) unfinished() []*worker {
	a.mu.Lock()
	defer a.mu.Unlock()
	var out []*worker
	for _, w := range a.workers {
		if tasklife.Rank(w.current().State) < tasklife.Rank(swarm.TaskStateComplete) {
			out = append(out, w)
		}
	}
	return out
}

// notStopping returns the unfinished workers whose tasks nobody has asked to end.
func (a *Agent) notStopping() []*worker {
	return slices.DeleteFunc(a.unfinished(), func(w *worker) bool { return w.target().interrupts() })
}
