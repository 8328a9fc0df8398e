package dashboard

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func (r Reader) service(s *store.Service) Service {
	tasks := slices.Collect(r.EachTaskOfService(s.ID))
	status, unseen := tasklife.ServiceStatus(s, tasks), 0
	for _, t := range tasks {
		if r.unseen(t) && tasklife.Before(t.DesiredState, swarm.TaskStateShutdown) {
			unseen++
		}
	}
	if unseen > 0 { // the leader may not have marked them yet
		tasks = slices.DeleteFunc(tasks, r.unseen)
		status.RunningTasks = tasklife.ServiceStatus(s, tasks).RunningTasks
	}
	out := Service{
		ID: s.ID, Name: s.Spec.Name, Stack: s.Spec.Labels[store.StackLabel], Mode: deploy.ModeName(s.Spec.Mode), Schedule: s.Spec.Labels[label.Schedule],
		Wanted: status.DesiredTasks, Running: status.RunningTasks, Completed: status.CompletedTasks, Hosts: hostsOf(s.Active().Labels),
		UpdatedAt: s.UpdatedAt, Version: s.Version.Index, Sleeping: s.Asleep(),
		Unbalanced: s.Spec.EndpointSpec != nil && s.Spec.EndpointSpec.Mode == swarm.ResolutionModeDNSRR,
	}
	if primary.Used(s) {
		out.Primary = &s.Primary.Task
	}
	if order.Once(&s.Spec) { // it lacks no task when it has finished, and a failure is a problem of its own
		out.Once, out.Wanted = status.DesiredTasks > 0, out.Running
		for _, t := range tasks {
			if t.SpecVersion == s.SpecVersion && t.Status.State == swarm.TaskStateComplete && !t.Hook() {
				out.Completed++
			}
		}
	}
	for _, p := range s.Endpoint.Ports {
		out.Ports = append(out.Ports, Port{p.PublishedPort, p.TargetPort, p.Protocol, p.PublishMode, publish.Places(s.Active().Labels, p.PublishedPort)})
	}
	for _, n := range s.Spec.TaskTemplate.Networks {
		out.Networks = append(out.Networks, n.Target)
	}
	if c := s.Spec.TaskTemplate.ContainerSpec; c != nil {
		out.Image = c.Image
		for _, ref := range c.Secrets {
			out.Secrets = append(out.Secrets, ref.SecretID)
		}
		for _, ref := range c.Configs {
			out.Configs = append(out.Configs, ref.ConfigID)
		}
	}
	if u := s.UpdateStatus; u != nil {
		out.Update = &Update{State: u.State, Message: u.Message, Started: u.StartedAt, Completed: u.CompletedAt, Updated: updated(s, tasks), Total: status.DesiredTasks}
	}
	out.finite = out.Once || tasklife.IsJob(s.Spec.Mode)
	out.Health = r.known(serviceHealth(out, unseen, r.problemOf(kindService, s.ID)))
	return out
}

// hostsOf returns the HTTP host names that are routed to a service.
func hostsOf(labels map[string]string) []string {
	if !label.AsksHTTP(labels) {
		return nil
	}
	var out []string
	routes, _ := route.Parse(labels) // the API rejects invalid labels
	for _, r := range routes {
		out = append(out, r.Hosts...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// updated counts the running tasks of the service's newest version.
func updated(s *store.Service, tasks []*store.Task) (n int) {
	for _, t := range tasks {
		if t.SpecVersion == s.SpecVersion && t.Status.State == swarm.TaskStateRunning && tasklife.Wanted(t) {
			n++
		}
	}
	return n
}

func (r Reader) task(t *store.Task) Task {
	out := Task{
		ID: t.ID, Name: strings.TrimSuffix(tasklife.Name(r.View, t), "."+t.ID), Service: t.ServiceID, Slot: t.Slot, Node: t.NodeID,
		State: t.Status.State, Desired: tasklife.Desired(t), Message: t.Status.Message, Error: t.Status.Err,
		Since: t.Status.Timestamp, Created: t.CreatedAt, Version: t.SpecVersion,
	}
	if tasklife.Sleeps(r.View.Service(t.ServiceID), t) {
		out.State = report.Sleeping
	}
	out.Health = r.taskHealth(t, out.State)
	if t.Status.Err != tasklife.Problem(t) {
		out.Message, out.Error = t.Status.Err, ""
	}
	if c := t.Status.ContainerStatus; c != nil {
		out.ExitCode, out.Container = c.ExitCode, c.ContainerID
	}
	if s := r.Spec(t.ServiceID, t.SpecVersion); s != nil && s.Template.ContainerSpec != nil {
		out.Image = s.Template.ContainerSpec.Image
	}
	for _, a := range t.NetworksAttachments {
		for _, p := range a.Addresses {
			out.Addresses = append(out.Addresses, p.Addr().String())
		}
	}
	return out
}
