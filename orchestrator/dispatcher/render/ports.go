package render

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// openPorts returns the published ports that nodes may open with the current labels of a service. An update may remove a port together with
// its label. Until the allocator follows, the port would be open on other addresses, which may be those of another service.
func openPorts(s *store.Service) []swarm.PortConfig {
	allocated, lost := listedIn(&s.Endpoint.Spec), labelLost(s)
	return slices.DeleteFunc(publishedPorts(s), func(p swarm.PortConfig) bool { return allocated(p) && lost(p) })
}

// keptPorts does the same for the host ports of a task, which keeps them until it is replaced.
func keptPorts(s *store.Service, t *store.Task) []swarm.PortConfig {
	return slices.DeleteFunc(slices.Clone(t.Status.PortStatus.Ports), labelLost(s))
}

// labelLost matches the ports that a service neither has, nor had on the same addresses before its last update. Older labels are unknown.
func labelLost(s *store.Service) func(swarm.PortConfig) bool {
	previous := cmp.Or(s.PreviousSpec, s.Active())
	had, stays := listedIn(previous.EndpointSpec), listedIn(s.Active().EndpointSpec)
	return func(p swarm.PortConfig) bool {
		before, _ := publish.List(previous.Labels, p.PublishedPort)
		now, _ := publish.List(s.Active().Labels, p.PublishedPort)
		return !stays(p) && (!had(p) || before != now)
	}
}

// listedIn matches the ports of a spec, which may have thousands. Those without a number match a chosen one by their target.
func listedIn(e *swarm.EndpointSpec) func(swarm.PortConfig) bool {
	identity := func(p swarm.PortConfig, number uint32) swarm.PortConfig {
		return swarm.PortConfig{Protocol: cmp.Or(p.Protocol, "tcp"), PublishedPort: number, TargetPort: cmp.Or(number, p.TargetPort)}
	}
	listed := map[swarm.PortConfig]bool{}
	for _, p := range cmp.Or(e, &swarm.EndpointSpec{}).Ports {
		listed[identity(p, p.PublishedPort)] = true
	}
	return func(p swarm.PortConfig) bool {
		return listed[identity(p, p.PublishedPort)] || p.PublishedPort >= limits.FirstDynamicPort && listed[identity(p, 0)]
	}
}
