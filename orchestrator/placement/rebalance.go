package placement

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Rebalances reports whether a service asks for its tasks to be moved to emptier nodes.
// Errors name the label.
func Rebalances(s *swarm.ServiceSpec) (bool, error) {
	p := s.TaskTemplate.RestartPolicy
	switch {
	case label.Value(s.Labels, label.Rebalance) != "auto":
		return false, nil
	case s.Mode.Global != nil || s.Mode.GlobalJob != nil || s.Mode.ReplicatedJob != nil:
		return false, fmt.Errorf("label %s requires a service in mode replicated", label.Rebalance)
	case p != nil && p.Condition == swarm.RestartPolicyConditionNone:
		return false, fmt.Errorf("label %s requires a restart condition other than none", label.Rebalance)
	}
	return true, nil
}

// Restarts reports whether a service has replicas that get a successor when they have to leave their node.
func Restarts(s *swarm.ServiceSpec) bool {
	p := s.TaskTemplate.RestartPolicy
	return s.Mode.Replicated != nil && !label.IsOn(s.Labels[label.Once]) && (p == nil || p.Condition != swarm.RestartPolicyConditionNone)
}
