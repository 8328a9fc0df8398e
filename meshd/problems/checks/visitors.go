package checks

import (
	"context"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/plan/exposure"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func portCheck() check.Check {
	k := check.EachService(hasVisitors, checkRestrictedPorts)
	k.Examine = examineAddresses
	return k
}

func hasVisitors(s *store.Service) bool {
	return check.HasPorts(s) || label.AsksHTTP(s.Active().Labels)
}

// checkRestrictedPorts reports ports that are open although a label restricts them.
func checkRestrictedPorts(q *check.Case, s *store.Service) {
	if err := exposure.CheckRestrictedPorts(q.View, s.Active(), nil); err != nil {
		says, advice, _ := strings.Cut(err.Error(), "; ")
		q.Warn(check.OfService(s), check.TopicAccess, catalog.PortUnrestricted, "service "+s.Spec.Name+": "+says, advice)
	}
	for _, b := range exposure.Bypasses(q.View, s.Active()) {
		q.Warn(check.OfService(s), check.TopicAccess, catalog.PortUnrestricted, "service "+s.Spec.Name+": "+b.Says, b.Advice)
	}
}

// examineAddresses reports services on addresses that no node has.
func examineAddresses(ctx context.Context, m member.Control, _ report.Problems) []report.Finding {
	if m == nil {
		return nil
	}
	var services []*swarm.ServiceSpec
	m.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			services = append(services, s.Active())
		}
	})
	return arrival.Addresses(ctx, m, services...)
}
