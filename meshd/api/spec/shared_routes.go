package spec

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/plan/exposure"
	"github.com/meshd/meshd/orchestrator/store"
)

// AdmitAlone is Admit for a change that takes effect by itself. The changes of a draft are checked together, by CheckSharedRoutes.
func AdmitAlone(v *store.View, s *swarm.ServiceSpec, old *store.Service) error {
	if err := Admit(v, s, old); err != nil || !exposure.Weighted(s.Labels) {
		return err
	}
	return refuseNew(exposure.PlannedMixed(v, nil), exposure.PlannedMixed(v, s))
}

// CheckSharedRoutes returns an error if a deploy causes a mixed route, or adds a service to one.
func CheckSharedRoutes(before, after *store.View) error {
	return refuseNew(exposure.PlannedMixed(before, nil), exposure.PlannedMixed(after, nil))
}

func refuseNew(before, after []exposure.MixedRoute) error {
	for _, m := range after {
		if !slices.ContainsFunc(before, func(old exposure.MixedRoute) bool {
			return old.Route == m.Route && old.Label == m.Label &&
				!slices.ContainsFunc(m.Services, func(s string) bool { return !slices.Contains(old.Services, s) })
		}) {
			return fault.Invalid("with this change, %v: give them the same value. To change it for all, use one meshctl stack deploy, or first move all but one to other host names", m)
		}
	}
	return nil
}
