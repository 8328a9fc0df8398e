package projects

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/internal/tick"
)

const (
	removalPoll = 200 * time.Millisecond
	// removalTimeout is how long the removal of a container may take, beyond its grace period.
	removalTimeout = 3 * time.Minute
)

// AwaitRemoval calls remove, and then waits until the containers of the stack's removed services are gone, and its removed networks.
func (s Stack) AwaitRemoval(ctx context.Context, remove func() error) error {
	tasks := map[string]swarm.Task{}
	if err := s.addTasks(ctx, tasks); err != nil { // managers forget a task before its node has removed the container
		return err
	}
	inStack := client.NetworkListOptions{Filters: client.Filters{}.Add("label", convert.LabelNamespace+"="+s.Name)}
	networks, err := s.CLI.Client().NetworkList(ctx, inStack)
	if err != nil {
		return err
	}
	if err := remove(); err != nil {
		return err
	}
	if err := s.addTasks(ctx, tasks); err != nil {
		return err
	}
	left, err := s.CLI.Client().ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return err
	}
	byNode := map[string][]swarm.Task{}
	for _, t := range tasks {
		if t.NodeID != "" && !slices.ContainsFunc(left.Items, func(o swarm.Service) bool { return o.ID == t.ServiceID }) {
			byNode[t.NodeID] = append(byNode[t.NodeID], t)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		if err := s.awaitNode(ctx, node, byNode[node]); err != nil {
			return fmt.Errorf("wait for the containers of %s: %w", s.Name, err)
		}
	}
	kept, err := s.CLI.Client().NetworkList(ctx, inStack)
	for _, n := range networks.Items {
		if err == nil && !slices.ContainsFunc(kept.Items, func(k network.Summary) bool { return k.ID == n.ID }) {
			_, _ = s.CLI.Client().NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{}) // "not found" comes when the engine's copy is gone
		}
	}
	return err
}

// addTasks adds the tasks of the stack. The API's filter would miss those of removed services.
func (s Stack) addTasks(ctx context.Context, tasks map[string]swarm.Task) error {
	all, err := s.CLI.Client().TaskList(ctx, client.TaskListOptions{})
	for _, t := range all.Items {
		if c := t.Spec.ContainerSpec; c != nil && c.Labels[convert.LabelNamespace] == s.Name {
			tasks[t.ID] = t
		}
	}
	return err
}

func (s Stack) awaitNode(ctx context.Context, id string, tasks []swarm.Task) error {
	engine, err := meshapi.NodeClient(s.CLI.Client(), id)
	if err != nil {
		return err
	}
	defer engine.Close()
	for since := time.Now(); len(tasks) > 0; {
		t, patience := &tasks[0], removalTimeout
		if grace := t.Spec.ContainerSpec.StopGracePeriod; grace != nil {
			patience += *grace
		}
		switch found, err := s.CLI.Client().NodeInspect(ctx, id, client.NodeInspectOptions{}); {
		case errdefs.IsNotFound(err):
			return nil
		case err != nil:
			return err
		case found.Node.Status.State == swarm.NodeStateDown:
			fmt.Fprintf(s.CLI.Err(), "Warning: node %s is down, and keeps its containers of %s until it returns\n", found.Node.Description.Hostname, s.Name)
			return nil
		case s.gone(ctx, engine, t):
			tasks, since = tasks[1:], time.Now()
		case time.Since(since) > patience:
			return fmt.Errorf("node %s has not removed the container of task %s within %v", found.Node.Description.Hostname, t.ID, patience)
		case !tick.Sleep(ctx, removalPoll):
			return ctx.Err()
		}
	}
	return nil
}

// gone reports whether a task and its container are known to be removed. It updates the task's status.
func (s Stack) gone(ctx context.Context, engine client.APIClient, t *swarm.Task) bool {
	found, err := s.CLI.Client().TaskInspect(ctx, t.ID, client.TaskInspectOptions{})
	if err == nil {
		t.Status = found.Task.Status
	}
	if c := t.Status.ContainerStatus; errdefs.IsNotFound(err) && c != nil && c.ContainerID != "" {
		_, err = engine.ContainerInspect(ctx, c.ContainerID, client.ContainerInspectOptions{})
		return errdefs.IsNotFound(err) || errdefs.IsPermissionDenied(err) // only admins can ask for a container without a task
	}
	return errdefs.IsNotFound(err)
}
