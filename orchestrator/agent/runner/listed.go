package runner

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
)

// The engine updates its list of containers only after it has saved their state. If its disk is full, the list misses a start, a pause or
// an exit, and stays wrong when there is room again. An inspection reads the container itself.

// confirmTimeout limits an inspection, which waits for the lock of a container that may hang.
const confirmTimeout = 2 * time.Second

// confirmState returns the state of a container, or the listed one if the engine does not tell.
func (r *Runner) confirmState(ctx context.Context, id string, listed container.ContainerState) container.ContainerState {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	switch res, err := r.engine().ContainerInspect(ctx, id, client.ContainerInspectOptions{}); {
	case errdefs.IsNotFound(err):
		return container.StateDead
	case err == nil && res.Container.State != nil:
		return res.Container.State.Status
	}
	return listed
}

// MayRun implements agent.Runner.
func (r *Runner) MayRun(ctx context.Context, id string) bool {
	return stateOf(r.confirmState(ctx, id, container.StateRunning)) == agent.ContainerRunning
}
