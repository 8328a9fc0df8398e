package dispatcher

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/publish"
	"github.com/meshd/meshd/orchestrator/store"
)

// openPorts returns the published ports that nodes may open with the current labels of a service. An update may remove a port together with
// its label. Until the allocator follows, the port would be open on other addresses, which may be those of another service.
func openPorts(s *store.Service) []swarm.PortConfig {
	if s.PreviousSpec == nil {
		return publishedPorts(s)
	}
	removed := map[uint32]bool{}
	for _, p := range s.Endpoint.Spec.Ports {
		removed[p.PublishedPort] = true
	}
	if spec := s.Active().EndpointSpec; spec != nil {
		for _, p := range spec.Ports {
			delete(removed, p.PublishedPort)
		}
	}
	return slices.DeleteFunc(publishedPorts(s), func(p swarm.PortConfig) bool { return removed[p.PublishedPort] && relabelled(s, p) })
}

// keptPorts does the same for the host ports of a task, which keeps them until it is replaced.
func keptPorts(s *store.Service, t *store.Task) []swarm.PortConfig {
	return slices.DeleteFunc(slices.Clone(t.Status.PortStatus.Ports), func(p swarm.PortConfig) bool {
		stays := func(o swarm.PortConfig) bool {
			return o.PublishedPort == p.PublishedPort || o.PublishedPort == 0 && o.TargetPort == p.TargetPort
		}
		spec := s.Active().EndpointSpec
		return s.PreviousSpec != nil && relabelled(s, p) && (spec == nil || !slices.ContainsFunc(spec.Ports, stays))
	})
}

// relabelled reports whether the last update has changed the addresses of a port.
func relabelled(s *store.Service, p swarm.PortConfig) bool {
	before, _ := publish.List(s.PreviousSpec.Labels, p.PublishedPort)
	now, _ := publish.List(s.Active().Labels, p.PublishedPort)
	return before != now
}
