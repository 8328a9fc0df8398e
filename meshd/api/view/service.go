package view

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/store"
)

// Service returns a service in Docker's format. As in Docker, it has one virtual IP on the ingress network.
func Service(v *store.View, s *store.Service) swarm.Service {
	out, ingress := s.Service, v.Ingress()
	out.Spec.TaskTemplate = deploy.ShownTemplate(v, s)
	if s.PreviousSpec != nil {
		previous := *s.PreviousSpec
		previous.TaskTemplate = deploy.AsSent(previous.TaskTemplate)
		out.PreviousSpec = &previous
	}
	if s.Asleep() && s.UpdateStatus == nil { // Docker's client waits for the services of a stack in turn, and may come to this one late
		out.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateCompleted, StartedAt: &s.CreatedAt, CompletedAt: &s.Sleep.Since, Message: "started, and now sleeping"}
	}
	onIngress := func(a swarm.EndpointVirtualIP) bool { return ingress != nil && a.NetworkID == ingress.ID }
	if slices.ContainsFunc(out.Endpoint.VirtualIPs, func(a swarm.EndpointVirtualIP) bool { return onIngress(a) && isIPv4(a.Addr) }) {
		out.Endpoint.VirtualIPs = slices.DeleteFunc(slices.Clone(out.Endpoint.VirtualIPs), func(a swarm.EndpointVirtualIP) bool { return onIngress(a) && !isIPv4(a.Addr) })
	}
	return out
}
