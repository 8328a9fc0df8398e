package spec

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// ValidateNode checks the spec of a node.
func ValidateNode(s swarm.NodeSpec) error {
	if err := validateRole(s.Role); err != nil {
		return err
	}
	if err := validateAvailability(s.Availability); err != nil {
		return err
	}
	if len(s.Name) > limits.NodeName {
		return fault.Invalid("Name takes %d bytes, at most %d are allowed", len(s.Name), limits.NodeName)
	}
	if err := CheckLabels("Labels", s.Labels); err != nil {
		return err
	}
	if err := cmp.Or(label.OnNode.Check(s.Labels), plan.CheckNodeWeight(s.Labels), errorOf(protocol.AttachmentLimit(s.Labels))); err != nil {
		return fault.Invalid("%v", err)
	}
	return nil
}

func validateAvailability(a swarm.NodeAvailability) error {
	switch a {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
		return nil
	}
	return fault.Invalid("invalid Availability: %q", a)
}

func validateRole(r swarm.NodeRole) error {
	switch r {
	case swarm.NodeRoleManager, swarm.NodeRoleWorker:
		return nil
	}
	return fault.Invalid("invalid Role: %q", r)
}
