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
	return slices.DeleteFunc(publishedPorts(s), func(p swarm.PortConfig) bool {
		if !removed[p.PublishedPort] {
			return false
		}
		before, _ := publish.List(s.PreviousSpec.Labels, p.PublishedPort)
		now, _ := publish.List(s.Active().Labels, p.PublishedPort)
		return before != now
	})
}
