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
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// ListOptions are the flags of "compose ps".
type ListOptions struct {
	All, Quiet, Services bool
	Format               string
	// Status limits the list to these states, and implies All.
	Status []string
}

// row is a task. Its fields and states have the names that Compose uses for a container.
type row struct {
	terminal.NoHeader
	ID, Name, Image, Project, Service, Node, State, Health, Status, Ports string
	ExitCode                                                              int
}

// List prints the tasks of services.
func (s Stack) List(ctx context.Context, services []swarm.Service, o ListOptions) error {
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
			if !o.shows(r, t) || replaced(t, tasks.Items) {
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
	for name := range strings.FieldsSeq("ID Name Image Project Service Node State Health Status Ports ExitCode") {
		header[name] = strings.ToUpper(name)
	}
	return terminal.WriteRows(s.CLI.Out(), o.Format, "table {{.Name}}\t{{.Image}}\t{{.Service}}\t{{.Node}}\t{{.Status}}\t{{.Ports}}", header, rows)
}

func (o ListOptions) shows(r *row, t swarm.Task) bool {
	if len(o.Status) > 0 {
		return slices.Contains(o.Status, r.State)
	}
	return o.All || r.State != "exited" && r.State != "removing" && t.Labels[label.OneOff] == ""
}

// replaced reports whether a task of a project has ended and has a successor. Compose has one container for both.
func replaced(t swarm.Task, all []swarm.Task) bool {
	return ended(t) && label.InProject(t.Spec.ContainerSpec) && slices.ContainsFunc(all, func(o swarm.Task) bool {
		return o.ServiceID == t.ServiceID && replica(o) == replica(t) && (o.CreatedAt.After(t.CreatedAt) || !ended(o))
	})
}

// health returns the state of the health check of a running container, and its text in the status. A check that only the image declares
// shows only if it fails.
func health(t swarm.Task) (state, text string) {
	check := t.Spec.ContainerSpec.Healthcheck
	checked, starts := check != nil && !slices.Equal(check.Test, []string{"NONE"}), t.Status.State == swarm.TaskStateStarting
	switch {
	case reasons.TaskFromText(t.Status).Has(reasons.LeftUnhealthy):
		return "unhealthy", " (unhealthy)"
	case starts && checked:
		return "starting", " (health: starting)"
	case starts:
		return "starting", " (starting)"
	case checked:
		return "healthy", " (healthy)"
	}
	return "", ""
}

func (s Stack) rowOf(service swarm.Service, t swarm.Task) *row {
	r := &row{ID: t.ID, Name: service.Spec.Name + "." + replica(t), Project: s.Name, Service: s.short(service)}
	if c := t.Spec.ContainerSpec; c != nil {
		r.Image, _, _ = strings.Cut(c.Image, "@")
		if label.InProject(c) && isReplica(t) {
			r.Name = label.ContainerNameOf(c.Labels, s.Name, t.Slot)
		}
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
	case t.Status.State == swarm.TaskStateRunning, meshapi.HasProcess(t):
		r.Health, r.Status = health(t)
		r.State, r.Status = "running", "Up "+age+r.Status
	case t.Status.Message == report.Sleeping:
		r.State, r.Status = report.Sleeping, "Sleeping"
	default:
		r.State, r.Status = "created", "Starting"
	}
	if t.Status.Err != "" && !reasons.TaskFromText(t.Status).Has(reasons.Harmless|reasons.LeftUnhealthy) && (r.ExitCode <= 0 || neverRan) {
		r.Status += ": " + t.Status.Err
	}
	if (r.State == "running" || r.State == report.Sleeping) && isReplica(t) {
		for _, p := range t.Status.PortStatus.Ports { // those in mode host are shown alike
			p.PublishMode = swarm.PortConfigPublishModeIngress
			service.Endpoint.Ports = append(slices.Clip(service.Endpoint.Ports), p)
		}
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
