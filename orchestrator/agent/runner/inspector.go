package runner

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// inspectTimeout is how long the engine may take for all tasks together.
const inspectTimeout = 3 * time.Second

// Inspector finds the tasks that do not serve, for a process that has no Runtime. It changes nothing.
type Inspector struct{ api *client.Client }

// NewInspector returns an Inspector for an engine. socket is as in Config.
func NewInspector(socket string) (*Inspector, error) {
	api, err := client.New(client.WithHost(engineAddress(socket)))
	return &Inspector{api}, err
}

// Close closes the connections to the engine.
func (i *Inspector) Close() { i.api.Close() }

// Failing returns the IDs of the tasks whose containers have ended, are suspended or have become unhealthy. An engine that does not
// respond is no such evidence, because containers run on without it. Their processes decide then.
func (i *Inspector) Failing(ctx context.Context, tasks []protocol.WitnessedTask) (ids []string) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	for _, t := range tasks {
		if i.fails(ctx, t) {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

func (i *Inspector) fails(ctx context.Context, t protocol.WitnessedTask) bool {
	res, err := i.api.ContainerInspect(ctx, t.Container, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return true
	}
	state := res.Container.State
	if err != nil || state == nil {
		return t.PID != 0 && proc.StateOf(t.PID) != proc.Running
	}
	unhealthy := healthOf(res.Container.Config, state) == container.Unhealthy && !t.Unhealthy
	return !state.Running || state.Paused || unhealthy || proc.StateOf(state.Pid) == proc.Suspended
}
