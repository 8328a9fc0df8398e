package store

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// PossibleSpecs returns the current spec of the service. It also returns the previous spec if that is still active, or if the
// service is being updated and a failure would restore it.
func (o *Service) PossibleSpecs() []*swarm.ServiceSpec {
	out := []*swarm.ServiceSpec{&o.Spec}
	u, c := o.UpdateStatus, o.Spec.UpdateConfig
	rollsBack := u != nil && u.State == swarm.UpdateStateUpdating && c != nil && c.FailureAction == swarm.UpdateFailureActionRollback
	if rollsBack && o.PreviousSpec != nil || o.Active() == o.PreviousSpec {
		out = append(out, o.PreviousSpec)
	}
	return out
}

// PossiblePorts returns the published ports that the allocator has assigned to the service, and those in its PossibleSpecs.
func (o *Service) PossiblePorts() []swarm.PortConfig {
	out := slices.Clone(o.Endpoint.Ports)
	for _, s := range o.PossibleSpecs() {
		if s.EndpointSpec != nil {
			out = append(out, s.EndpointSpec.Ports...)
		}
	}
	return out
}
