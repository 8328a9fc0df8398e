package order

import (
	"cmp"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Once reports whether the tasks of a service run to completion once for each version.
func Once(s *swarm.ServiceSpec) bool { return label.IsOn(s.Labels[label.Once]) }

// RestartCondition returns the condition that applies to a service whose restart policy has the given one.
func RestartCondition(s *swarm.ServiceSpec, given swarm.RestartPolicyCondition) swarm.RestartPolicyCondition {
	if Once(s) && given != swarm.RestartPolicyConditionOnFailure {
		return swarm.RestartPolicyConditionNone
	}
	return given
}

func requested(s *swarm.ServiceSpec) bool {
	return s.Labels[label.After] != "" || s.Labels[label.PreStart] != "" || Once(s)
}

// Check returns an error if one of the labels of this package is invalid.
func Check(s *swarm.ServiceSpec) error {
	switch value, found := s.Labels[label.Once]; {
	case found && !label.IsOn(value) && !label.IsOff(value):
		return fmt.Errorf("label %s: %.80q is neither true nor false", label.Once, value)
	case Once(s) && tasklife.IsJob(s.Mode):
		return fmt.Errorf("label %s is not for jobs, which run with each deploy: remove it, or use mode replicated", label.Once)
	}
	_, afterErr := ParseAfter(s.Labels[label.After])
	_, hooksErr := ParseHooks(s.Labels[label.PreStart])
	return cmp.Or(afterErr, hooksErr)
}

// Warnings returns what a client should know about the order of a stored service.
func Warnings(v *store.View, s *store.Service) (out []string) {
	for _, d := range Dependencies(s) {
		if !d.Optional && d.Find(s, v.ServiceByName) == nil && !v.Deploying(s.Stack()) {
			out = append(out, fmt.Sprintf("label %s: there is no service %s; new versions of %s wait until there is", label.After, d.Name, s.Spec.Name))
		}
	}
	return out
}

// refuseCycle returns an error if s would wait for itself. While a stack is being sent, its services that have not arrived since opened
// do not count unless they wait, because the file may reverse a dependency.
func refuseCycle(v *store.View, s *store.Service, opened time.Time) error {
	byName := func(name string) *store.Service {
		if name == s.Spec.Name {
			return s
		}
		return v.ServiceByName(name)
	}
	err := CheckCycle(s.Spec.Name, func(name string) (names []string) {
		o := byName(name)
		if o != s && o.Stack() == s.Stack() && o.UpdatedAt.Before(opened) && !Waits(o) {
			return nil
		}
		for _, d := range Dependencies(o) {
			if found := d.Find(o, byName); found != nil {
				names = append(names, found.Spec.Name)
			}
		}
		return names
	})
	if err != nil {
		return errdefs.ErrInvalidArgument.WithMessage("label " + label.After + ": " + err.Error())
	}
	return nil
}
