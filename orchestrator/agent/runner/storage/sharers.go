package storage

import (
	"context"
	"os"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/label"
)

// Sharers implements agent.Runner.
func (st *Store) Sharers(ctx context.Context, id string) ([]agent.Sharer, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	own, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, engine.Classify(err)
	}
	filter, labels := engine.TaskFilter(), own.Container.Config.Labels
	if labels[label.ComposeProject] != "" {
		filter = client.Filters{}
	}
	list, err := st.Engine.Containers(ctx, filter.Add("status", "created", "running", "paused", "restarting", "removing"))
	if err != nil {
		return nil, err
	}
	var out []agent.Sharer
	for _, c := range list {
		if c.ID == id {
			continue
		}
		data := sharedData(own.Container.Mounts, st.actual(c.Mounts))
		if data == "" {
			continue
		}
		is, err := st.Engine.IsTask(ctx, c)
		if err != nil {
			return nil, err
		}
		if is {
			out = append(out, agent.Sharer{ID: c.ID, TaskID: c.Labels[engine.LabelTaskID], Name: c.Labels[engine.LabelTaskName], Data: data})
		} else if isTwin(own.Container.Config, c) && len(c.Names) > 0 {
			out = append(out, agent.Sharer{ID: c.ID, Name: c.Names[0][1:] + " of Docker Compose", Data: data})
		}
	}
	return st.withLost(out, own.Container), nil
}

// withLost adds the sharers that run although the engine does not list them.
func (st *Store) withLost(listed []agent.Sharer, own container.InspectResponse) []agent.Sharer {
	for _, found := range st.processes.Range {
		p := found.(process)
		if p.ID == own.ID || slices.ContainsFunc(listed, func(s agent.Sharer) bool { return s.ID == p.ID }) {
			continue
		}
		if data := sharedData(own.Mounts, st.actual(p.Mounts)); data != "" && p.lives() {
			listed = append(listed, agent.Sharer{ID: p.ID, TaskID: p.TaskID, Name: p.Name, Data: data})
		}
	}
	return listed
}

// isTwin reports whether Docker Compose runs the project of a task in a container.
func isTwin(task *container.Config, other container.Summary) bool {
	return other.Labels[label.ComposeOneOff] == "False" && task.Labels[label.ComposeProject] == other.Labels[label.ComposeProject]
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
	if !Below(dir, parent) {
		return false
	}
	info, err := os.Stat(dir)
	return err != nil || info.IsDir()
}
