package storage

import (
	"context"
	"os"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
)

// Sharers implements agent.Runner.
func (st *Store) Sharers(ctx context.Context, id string) ([]agent.Sharer, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	own, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, engine.Classify(err)
	}
	list, err := st.Engine.Containers(ctx, engine.TaskFilter().Add("status", "created", "running", "paused", "restarting", "removing"))
	if err != nil {
		return nil, err
	}
	var out []agent.Sharer
	for _, c := range list {
		if c.ID == id {
			continue
		}
		data := sharedData(own.Container.Mounts, c.Mounts)
		if data == "" {
			continue
		}
		is, err := st.Engine.IsTask(ctx, c)
		if err != nil {
			return nil, err
		}
		if is {
			out = append(out, agent.Sharer{ID: c.ID, TaskID: c.Labels[engine.LabelTaskID], Name: c.Labels[engine.LabelTaskName], Data: data})
		}
	}
	return out, nil
}

// sharedData describes a volume or a directory that two containers can both write to, or returns "" if there is none.
func sharedData(own, other []container.MountPoint) string {
	for _, a := range own {
		for _, b := range other {
			switch {
			case !a.RW || !b.RW:
			case a.Type == mount.TypeVolume && b.Type == mount.TypeVolume && a.Name == b.Name:
				return "volume " + a.Name
			case within(a.Source, b.Source):
				return "directory " + a.Source
			case within(b.Source, a.Source):
				return "directory " + b.Source
			}
		}
	}
	return ""
}

// within reports whether dir is the directory parent, or one below it. Single files and sockets do not count: they are configuration, or
// made for several users.
func within(dir, parent string) bool {
	if !below(dir, parent) {
		return false
	}
	info, err := os.Stat(dir)
	return err != nil || info.IsDir()
}

// below reports whether a path is parent, or below it.
func below(path, parent string) bool {
	return parent != "" && (path == parent || strings.HasPrefix(path, strings.TrimSuffix(parent, "/")+"/"))
}
