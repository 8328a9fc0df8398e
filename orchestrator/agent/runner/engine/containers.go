package engine

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Labels of task containers. Swarm sets the same ones, and many programs depend on them.
const (
	LabelTask        = "com.docker.swarm.task"
	LabelTaskID      = "com.docker.swarm.task.id"
	LabelTaskName    = "com.docker.swarm.task.name"
	LabelNodeID      = "com.docker.swarm.node.id"
	LabelServiceID   = "com.docker.swarm.service.id"
	LabelServiceName = "com.docker.swarm.service.name"
)

// IsTask reports whether a container belongs to a task. Its labels alone do not say that: they may be
// those of its image, because docker commit copies the labels of a container into the image.
func (e *Client) IsTask(ctx context.Context, c container.Summary) (bool, error) {
	task := c.Labels[netopt.Task]
	if task == "" {
		return false, nil
	}
	if slices.ContainsFunc(c.Names, func(name string) bool { return strings.HasSuffix(name, "."+task) }) {
		return true, nil
	}
	// Somebody may have renamed the container of the task.
	image, err := e.API().ImageInspect(ctx, c.ImageID)
	if errdefs.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, Classify(err)
	}
	return image.Config == nil || image.Config.Labels[netopt.Task] != task, nil
}

// TaskFilter selects the task containers of meshd. If the engine is in a Docker swarm of its
// own, it has other containers with the same labels of Swarm.
func TaskFilter() client.Filters {
	return client.Filters{}.Add("label", netopt.Task)
}

// Containers lists containers, including those that do not run. filters may be nil.
func (e *Client) Containers(ctx context.Context, filters client.Filters) ([]container.Summary, error) {
	list, err := e.API().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: filters})
	return list.Items, Classify(err)
}

// TaskContainers is like Containers, but leaves out those that belong to no task.
func (e *Client) TaskContainers(ctx context.Context, filters client.Filters) (out []container.Summary, err error) {
	all, err := e.Containers(ctx, filters)
	for _, c := range all {
		if is, err := e.IsTask(ctx, c); err != nil {
			return nil, err
		} else if is {
			out = append(out, c)
		}
	}
	return out, err
}

// FindContainer returns the ID of the container of a task.
func (e *Client) FindContainer(ctx context.Context, task string) (string, error) {
	own, err := e.TaskContainers(ctx, client.Filters{}.Add("label", netopt.Task+"="+task))
	if len(own) == 0 {
		return "", cmp.Or(err, fmt.Errorf("the container of task %s no longer exists: %w", task, errdefs.ErrNotFound))
	}
	return own[0].ID, nil
}

// The engine updates its list of containers only after it has saved their state. If its disk is full, the list misses a start, a pause or
// an exit, and stays wrong when there is room again. An inspection reads the container itself.

// confirmTimeout limits an inspection, which waits for the lock of a container that may hang.
const confirmTimeout = 2 * time.Second

// ConfirmState returns the state of a container, or the listed one if the engine does not tell.
func (e *Client) ConfirmState(ctx context.Context, id string, listed container.ContainerState) container.ContainerState {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	switch res, err := e.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{}); {
	case errdefs.IsNotFound(err):
		return container.StateDead
	case err == nil && res.Container.State != nil:
		return res.Container.State.Status
	}
	return listed
}

// StateOf maps a state of the engine to one of the agent.
func StateOf(s container.ContainerState) agent.ContainerState {
	switch s {
	case container.StateCreated:
		return agent.ContainerCreated
	case container.StateRunning, container.StatePaused, container.StateRestarting:
		return agent.ContainerRunning
	default:
		return agent.ContainerExited
	}
}
