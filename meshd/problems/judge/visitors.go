package judge

import (
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/plan/exposure"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func sharesRoutes(s *store.Service) bool { return exposure.Weighted(s.Active().Labels) }

func hasPorts(s *store.Service) bool {
	return s.Active().EndpointSpec != nil && len(s.Active().EndpointSpec.Ports) > 0
}

func hasVisitors(s *store.Service) bool { return hasPorts(s) || label.AsksHTTP(s.Active().Labels) }

// judgeMixedRoutes reports routes that are only partly protected.
func judgeMixedRoutes(q *inquiry) {
	for _, m := range exposure.MixedRoutes(q.View) {
		q.reads(store.KindService) // the names of authentication servers depend on which services exist
		slices.Sort(m.Services)
		f := q.warn(OfService(q.ServiceByName(m.Services[0])), "routes", catalog.RouteMixed, m.String(),
			"give these services the same value of that label")
		if slices.ContainsFunc(m.Services, func(name string) bool { return q.ServiceByName(name).Hold != nil }) {
			f.For = underWay
		}
	}
}

// judgeRestrictedPorts reports ports that are open although a label restricts them.
func judgeRestrictedPorts(q *inquiry, s *store.Service) {
	if err := exposure.CheckRestrictedPorts(q.View, s.Active(), nil); err != nil {
		says, advice, _ := strings.Cut(err.Error(), "; ")
		q.warn(OfService(s), checkAccess, catalog.PortUnrestricted, "service "+s.Spec.Name+": "+says, advice)
	}
	for _, b := range exposure.Bypasses(q.View, s.Active()) {
		q.warn(OfService(s), checkAccess, catalog.PortUnrestricted, "service "+s.Spec.Name+": "+b.Says, b.Advice)
	}
}
