package runner

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Review implements agent.Runner.
func (r *Runner) Review(ctx context.Context, id string, keeps bool) (out agent.Review, _ error) {
	res, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return out, engine.Classify(err)
	}
	c, task := res.Container, r.taskOf(id)
	keepable := kept.Targets(c.Config.Volumes, c.HostConfig.Mounts)
	for _, m := range c.Mounts {
		named := slices.ContainsFunc(c.HostConfig.Mounts, func(asked mount.Mount) bool { return asked.Source == m.Name })
		lasts := named && !strings.Contains(m.Name, task) || keeps && slices.Contains(keepable, path.Clean(m.Destination))
		if m.Type == mount.TypeVolume && m.RW && !lasts && !kept.Scratch(m.Destination) {
			out.Anonymous = append(out.Anonymous, m.Destination)
		}
	}
	slices.Sort(out.Anonymous)
	if c.State.Health == nil && (c.Config.Healthcheck == nil || !slices.Contains(c.Config.Healthcheck.Test, "NONE")) {
		out.Early = netns.ListensEarly(c.State.Pid, slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.RW }))
	}
	pid := 0 // the sockets do not tell which ports the container serves
	if netns.ServesBySockets(c.HostConfig) {
		pid = c.State.Pid
	}
	r.reviewed.Store(task, pid)
	return out, nil
}

// Deaf reports whether a running task listens on no TCP port. It spares the engine, since one query may be about hundreds of tasks.
func (r *Runner) Deaf(task string) (bool, error) {
	found, _ := r.reviewed.Load(task)
	pid, ok := found.(int)
	if !ok {
		return false, fmt.Errorf("task %s has not been examined yet", task)
	}
	return pid != 0 && netns.Deaf(pid), nil
}

// HasClients implements agent.Runner.
func (r *Runner) HasClients(ctx context.Context, id string) bool {
	_, state, err := r.inspectContainer(ctx, id)
	return err == nil && state.Running && netns.HasClients(state.Pid)
}
