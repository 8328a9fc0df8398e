package runner

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

// reviewed is what FitToSleep needs of a container. It spares the engine, since one query may be about hundreds of tasks.
type reviewed struct {
	// pid is zero if the sockets do not tell which ports the container serves.
	pid int
	// empty has the anonymous volumes that are in the way only if they get data.
	empty []container.MountPoint
}

// Review implements agent.Runner. An empty anonymous volume is harmless only beside the mount that has the data, because a program such
// as Redis writes to its own one only when it stops.
func (r *Runner) Review(ctx context.Context, id string) (out agent.Review, _ error) {
	res, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return out, engine.Classify(err)
	}
	c, task, service := res.Container, r.taskOf(id), res.Container.Config.Labels[engine.LabelServiceName]
	var seen reviewed
	for _, m := range c.Mounts {
		named := slices.ContainsFunc(c.HostConfig.Mounts, func(asked mount.Mount) bool { return asked.Source == m.Name })
		switch {
		case m.Type != mount.TypeVolume, !m.RW, named && !strings.Contains(m.Name, task):
		case !named && unmounted.DataMounted(c.Config.Volumes, c.HostConfig.Mounts) && r.storage.SpareIfFilled(ctx, service, m):
			seen.empty = append(seen.empty, m)
		default:
			out.Anonymous = append(out.Anonymous, m.Destination)
		}
	}
	slices.Sort(out.Anonymous)
	if netns.ServesBySockets(c.HostConfig) {
		seen.pid = c.State.Pid
	}
	if c.State.Health == nil && (c.Config.Healthcheck == nil || !slices.Contains(c.Config.Healthcheck.Test, "NONE")) {
		out.Early = netns.ListensEarly(c.State.Pid, slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.RW }))
	}
	r.reviewed.Store(task, seen)
	return out, nil
}

// FitToSleep reports whether a running task listens on no TCP port, and at which paths it has filled anonymous volumes since its Review.
func (r *Runner) FitToSleep(task string) (deaf bool, filled []string, _ error) {
	found, _ := r.reviewed.Load(task)
	seen, ok := found.(reviewed)
	if !ok {
		return false, nil, fmt.Errorf("task %s has not been examined yet", task)
	}
	for _, m := range seen.empty {
		if !storage.Empty(m) {
			filled = append(filled, m.Destination)
		}
	}
	return seen.pid != 0 && netns.Deaf(seen.pid), filled, nil
}

// HasClients implements agent.Runner.
func (r *Runner) HasClients(ctx context.Context, id string) bool {
	_, state, err := r.inspectContainer(ctx, id)
	return err == nil && state.Running && netns.HasClients(state.Pid)
}
