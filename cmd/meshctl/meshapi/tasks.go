package meshapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/primary"
)

// tasks is the part of the client that is needed to find a task.
type tasks interface {
	TaskList(ctx context.Context, options client.TaskListOptions) (client.TaskListResult, error)
	Info(ctx context.Context, options client.InfoOptions) (client.SystemInfoResult, error)
}

// RunningTask finds a task by service, by service and slot, or by ID.
func RunningTask(ctx context.Context, api tasks, ref string) (swarm.Task, error) {
	service, slot, numbered := cutSlot(ref)
	for _, try := range []struct {
		filter, value string
		slot          int
	}{{"service", ref, 0}, {"service", service, slot}, {"id", ref, 0}} {
		if try.value == service && !numbered {
			continue
		}
		found, err := api.TaskList(ctx, client.TaskListOptions{
			Filters: client.Filters{}.Add("desired-state", "running").Add(try.filter, try.value),
		})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return swarm.Task{}, err
		}
		running := slices.DeleteFunc(found.Items, func(t swarm.Task) bool {
			return try.slot != 0 && t.Slot != try.slot || !HasProcess(t)
		})
		if try.filter == "service" && try.slot == 0 {
			if running, err = onlyPrimary(running, ref); err != nil {
				return swarm.Task{}, err
			}
		}
		if len(running) > 0 {
			return preferLocal(ctx, api, running), nil
		}
		if try.filter == "service" && try.slot == 0 {
			break
		}
	}
	return swarm.Task{}, fmt.Errorf("no running task or service %s: meshctl service ps shows the reason", ref)
}

// onlyPrimary returns the primary among the tasks of a service, or all if they have no roles. A write must not get a replica.
func onlyPrimary(all []swarm.Task, service string) ([]swarm.Task, error) {
	if i := slices.IndexFunc(all, func(t swarm.Task) bool { return t.Labels[label.Role] == primary.Primary }); i >= 0 {
		return all[i : i+1], nil
	}
	if i := slices.IndexFunc(all, func(t swarm.Task) bool { return t.Labels[label.Role] != "" }); i >= 0 {
		return nil, fmt.Errorf("service %s has no primary at the moment: try again, or name one of its tasks, such as %s", service, all[i].ID)
	}
	return all, nil
}

// HasProcess reports whether the container of a task runs. It need not be healthy yet.
func HasProcess(t swarm.Task) bool {
	c := t.Status.ContainerStatus
	return c != nil && c.ContainerID != "" && (t.Status.State == swarm.TaskStateRunning || t.Status.State == swarm.TaskStateStarting)
}

// AwakeTask is like RunningTask, but first wakes the service if it sleeps. The service stays awake until ctx ends.
func (c Client) AwakeTask(ctx context.Context, api tasks, ref string) (swarm.Task, error) {
	hold, wakeErr := forwardapi.Wake.For(ref).Open(ctx, c, nil)
	if wakeErr == nil {
		context.AfterFunc(ctx, func() { hold.Body.Close() })
	}
	task, err := RunningTask(ctx, api, ref)
	if err != nil && wakeErr != nil && !errdefs.IsNotFound(wakeErr) && !errdefs.IsNotImplemented(wakeErr) {
		err = wakeErr
	}
	return task, err
}

// cutSlot splits a reference such as "web.2".
func cutSlot(ref string) (service string, slot int, ok bool) {
	i := strings.LastIndexByte(ref, '.')
	if i <= 0 {
		return "", 0, false
	}
	slot, err := strconv.Atoi(ref[i+1:])
	return ref[:i], slot, err == nil && slot > 0
}

// preferLocal returns the task on the connected node, or the one in the lowest slot. Tasks that are not healthy yet come last.
func preferLocal(ctx context.Context, api tasks, running []swarm.Task) swarm.Task {
	self := ""
	if info, err := api.Info(ctx, client.InfoOptions{}); err == nil {
		self = info.Info.Swarm.NodeID
	}
	distance := func(t swarm.Task) int {
		if t.Status.State != swarm.TaskStateRunning {
			return 2
		}
		if t.NodeID == self {
			return 0
		}
		return 1
	}
	return slices.MinFunc(running, func(a, b swarm.Task) int { return cmp.Or(distance(a)-distance(b), a.Slot-b.Slot) })
}

// NewestTask returns the ID of the newest task of a slot for names such as web.2, which service ps shows, and other references as they are.
func NewestTask(ctx context.Context, api tasks, ref string) (string, error) {
	service, slot, numbered := cutSlot(ref)
	if !numbered {
		return ref, nil
	}
	found, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service)})
	if err != nil && !errdefs.IsNotFound(err) {
		return "", err
	}
	inSlot := slices.DeleteFunc(found.Items, func(t swarm.Task) bool { return t.Slot != slot })
	if len(inSlot) == 0 {
		return ref, nil
	}
	return slices.MaxFunc(inSlot, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) }).ID, nil
}
