package view

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Service returns a service in Docker's format. As in Docker, it has one virtual IP on the ingress network.
func Service(v *store.View, s *store.Service) swarm.Service {
	out, ingress := s.Service, v.Ingress()
	out.Spec.TaskTemplate = deploy.ShownTemplate(v, s)
	if s.Asleep() && s.UpdateStatus == nil { // Docker's client waits for the services of a stack in turn, and may come to this one late
		out.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateCompleted, StartedAt: &s.CreatedAt, CompletedAt: &s.Sleep.Since, Message: "started, and now sleeping"}
	}
	onIngress := func(a swarm.EndpointVirtualIP) bool { return ingress != nil && a.NetworkID == ingress.ID }
	if slices.ContainsFunc(out.Endpoint.VirtualIPs, func(a swarm.EndpointVirtualIP) bool { return onIngress(a) && isIPv4(a.Addr) }) {
		out.Endpoint.VirtualIPs = slices.DeleteFunc(slices.Clone(out.Endpoint.VirtualIPs), func(a swarm.EndpointVirtualIP) bool { return onIngress(a) && !isIPv4(a.Addr) })
	}
	return out
}

// ServiceStatus returns the numbers of tasks that "service ls" shows.
func ServiceStatus(s *store.Service, tasks []*store.Task) *swarm.ServiceStatus {
	st := &swarm.ServiceStatus{}
	job, slots := spec.IsJob(s.Spec.Mode), map[string]bool{}
	for _, t := range tasks {
		if t.Hook() || job && (t.JobIteration == nil || s.JobStatus == nil || *t.JobIteration != s.JobStatus.JobIteration) {
			continue
		}
		switch {
		case t.Status.State == swarm.TaskStateRunning && tasklife.Wanted(t):
			// A task that should stop does not count. It may be on an unreachable node.
			st.RunningTasks++
		case t.Status.State == swarm.TaskStateComplete && job:
			st.CompletedTasks++
		}
		if tasklife.Wanted(t) && s.Spec.Mode.Replicated == nil {
			slots[fmt.Sprint(t.Slot, t.NodeID)] = true // a slot has two tasks during a handover
		}
	}
	st.DesiredTasks = uint64(len(slots))
	switch m := s.Spec.Mode; {
	case m.Replicated != nil && m.Replicated.Replicas != nil:
		st.DesiredTasks = *m.Replicated.Replicas
	case m.ReplicatedJob != nil && m.ReplicatedJob.MaxConcurrent != nil: // as in Docker, also after the job has finished
		st.DesiredTasks = *m.ReplicatedJob.MaxConcurrent
	}
	return st
}
