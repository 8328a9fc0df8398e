package runner

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Labels of task containers. Swarm sets the same ones, and many programs depend on them.
const (
	labelTask        = "com.docker.swarm.task"
	labelTaskID      = "com.docker.swarm.task.id"
	labelTaskName    = "com.docker.swarm.task.name"
	labelNodeID      = "com.docker.swarm.node.id"
	labelServiceID   = "com.docker.swarm.service.id"
	labelServiceName = "com.docker.swarm.service.name"
)

// optSysctls is the engine's option for sysctls of an endpoint's interface.
const optSysctls = netopt.Sysctls

// labels returns the labels of a task's container. Labels of the system override those of the
// user.
func labels(t agent.Task) map[string]string {
	out := map[string]string{}
	maps.Copy(out, t.Task.Spec.ContainerSpec.Labels)
	delete(out, label.Files) // a reload could not update it
	maps.Copy(out, t.Task.Labels)
	maps.Copy(out, map[string]string{
		netopt.Task:      t.Task.ID,
		labelTask:        "",
		labelTaskID:      t.Task.ID,
		labelTaskName:    agent.Name(t.Task, t.ServiceName),
		labelNodeID:      t.Task.NodeID,
		labelServiceID:   t.Task.ServiceID,
		labelServiceName: t.ServiceName,
	})
	return out
}

// isTask reports whether a container belongs to a task. Its labels alone do not say that: they may be
// those of its image, because docker commit copies the labels of a container into the image.
func (r *Runner) isTask(ctx context.Context, c container.Summary) (bool, error) {
	task := c.Labels[netopt.Task]
	if task == "" {
		return false, nil
	}
	if slices.ContainsFunc(c.Names, func(name string) bool { return strings.HasSuffix(name, "."+task) }) {
		return true, nil
	}
	// Somebody may have renamed the container of the task.
	image, err := r.engine().ImageInspect(ctx, c.ImageID)
	if errdefs.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, convertError(err)
	}
	return image.Config == nil || image.Config.Labels[netopt.Task] != task, nil
}

// tasksOf returns the containers that belong to tasks.
func (r *Runner) tasksOf(ctx context.Context, all []container.Summary) ([]container.Summary, error) {
	out := make([]container.Summary, 0, len(all))
	for _, c := range all {
		is, err := r.isTask(ctx, c)
		if err != nil {
			return nil, err
		}
		if is {
			out = append(out, c)
		}
	}
	return out, nil
}
