// Package projects shows, stops, starts and removes a Compose project that runs as a stack. Its options and output follow Docker Compose.
package projects

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/orchestrator/label"
)

// Stack is the stack of a project. It need not be deployed.
type Stack struct {
	CLI  command.Cli
	Name string
}

func (s Stack) filter() client.Filters {
	return client.Filters{}.Add("label", convert.LabelNamespace+"="+s.Name)
}

// short returns the name of a service in its project.
func (s Stack) short(service swarm.Service) string {
	return stacks.ShortName(s.Name, service.Spec)
}

// Services returns the named services, or all if there are no names, sorted by name.
func (s Stack) Services(ctx context.Context, names ...string) ([]swarm.Service, error) {
	all, err := s.CLI.Client().ServiceList(ctx, client.ServiceListOptions{Filters: s.filter()})
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all.Items, func(o swarm.Service) bool { return s.short(o) == name }) {
			return nil, fmt.Errorf("project %s has no deployed service %q", s.Name, name)
		}
	}
	slices.SortFunc(all.Items, func(a, b swarm.Service) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
	return slices.DeleteFunc(all.Items, func(o swarm.Service) bool { return len(names) > 0 && !slices.Contains(names, s.short(o)) }), nil
}

// replicas returns the present and former tasks of the stack by the ID of their service, without hooks and one-off commands.
func (s Stack) replicas(ctx context.Context) (map[string][]swarm.Task, error) {
	all, err := s.CLI.Client().TaskList(ctx, client.TaskListOptions{Filters: s.filter()})
	return replicasByService(all.Items), err
}

func replicasByService(all []swarm.Task) map[string][]swarm.Task {
	tasks := map[string][]swarm.Task{}
	for _, t := range all {
		if isReplica(t) {
			tasks[t.ServiceID] = append(tasks[t.ServiceID], t)
		}
	}
	return tasks
}

func isReplica(t swarm.Task) bool { return t.Labels[label.OneOff]+t.Labels[label.PreStart] == "" }

func live(t swarm.Task) bool { return !ended(t) }
