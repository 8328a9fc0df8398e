package projects

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/command/idresolver"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// ListOptions are the flags of "compose ps".
type ListOptions struct {
	All, Quiet, Services bool
	Format               string
}

// row is a task. Its fields and states have the names that Compose uses for a container.
type row struct {
	terminal.NoHeader
	ID, Name, Image, Project, Service, Node, State, Status, Ports string
	ExitCode                                                      int
}

// List prints the tasks of services.
func (s Stack) List(ctx context.Context, names []string, o ListOptions) error {
	services, err := s.Services(ctx, names...)
	if err != nil {
		return err
	}
	tasks, err := s.CLI.Client().TaskList(ctx, client.TaskListOptions{Filters: s.filter()})
	if err != nil {
		return err
	}
	slices.SortFunc(tasks.Items, func(a, b swarm.Task) int { return cmp.Or(a.Slot-b.Slot, b.CreatedAt.Compare(a.CreatedAt)) })
	var rows []formatter.SubContext
	nodes := idresolver.New(s.CLI.Client(), false)
	for _, service := range services {
		for _, t := range tasks.Items {
			if t.ServiceID != service.ID {
				continue
			}
			r := s.rowOf(service, t)
			if !o.All && (r.State == "exited" || r.State == "removing" || t.Labels[label.OneOff] != "") {
				continue
			}
			r.Node, _ = nodes.Resolve(ctx, swarm.Node{}, t.NodeID) // it falls back to the ID
			if rows = append(rows, r); o.Services {
				break
			}
		}
	}
	if o.Services {
		o.Format = "{{.Service}}"
	} else if o.Quiet {
		o.Format = "{{.ID}}"
	}
	header := formatter.SubHeaderContext{}
	for name := range strings.FieldsSeq("ID Name Image Project Service Node State Status Ports ExitCode") {
		header[name] = strings.ToUpper(name)
	}
	return terminal.WriteRows(s.CLI.Out(), o.Format, "table {{.Name}}\t{{.Image}}\t{{.Service}}\t{{.Node}}\t{{.Status}}\t{{.Ports}}", header, rows)
}

func (s Stack) rowOf(service swarm.Service, t swarm.Task) *row {
	r := &row{ID: t.ID, Name: service.Spec.Name + "." + replica(t), Project: s.Name, Service: s.short(service)}
	if c := t.Spec.ContainerSpec; c != nil {
		r.Image, _, _ = strings.Cut(c.Image, "@")
	}
	if c := t.Status.ContainerStatus; c != nil {
		r.ExitCode = c.ExitCode
	}
	neverRan := r.ExitCode == 0 && (t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected)
	if neverRan {
		r.ExitCode = 128 // as in the engine
	}
	switch age := units.HumanDuration(time.Since(t.Status.Timestamp)); {
	case ended(t):
		r.State, r.Status = "exited", fmt.Sprintf("Exited (%d) %s ago", r.ExitCode, age)
	case t.DesiredState == swarm.TaskStateShutdown || t.DesiredState == swarm.TaskStateRemove:
		r.State, r.Status = "removing", "Stopping"
	case t.Status.State == swarm.TaskStateRunning:
		r.State, r.Status = "running", "Up "+age
	case t.Status.Message == report.Sleeping:
		r.State, r.Status = report.Sleeping, "Sleeping"
	default:
		r.State, r.Status = "created", "Starting"
	}
	if tasklife.Problem(t.Status) != "" && (r.ExitCode <= 0 || neverRan) {
		r.Status += ": " + t.Status.Err
	}
	if (r.State == "running" || r.State == report.Sleeping) && t.Labels[label.OneOff]+t.Labels[label.PreStart] == "" {
		r.Ports = dockercmd.Ports(service)
	}
	return r
}

// replica returns what tells a task from the others of its service.
func replica(t swarm.Task) string {
	switch {
	case t.Labels[label.OneOff] != "":
		return "run"
	case t.Labels[label.PreStart] != "":
		return "pre-start"
	case t.Slot == 0:
		return fmt.Sprintf("%.6s", t.ID)
	}
	return fmt.Sprint(t.Slot)
}

func ended(t swarm.Task) bool {
	return slices.Contains([]swarm.TaskState{
		swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateOrphaned,
	}, t.Status.State)
}
