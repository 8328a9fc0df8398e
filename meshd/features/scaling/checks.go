package scaling

import (
	"fmt"
	"strings"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/features/scaling/autoscale"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
)

func wasScaled(s *store.Service) bool { return s.Scaling != nil }

// checkScaling reports a service that may not grow with its load. serviceCheck reports further tasks that find no node.
func checkScaling(q *check.Case, s *store.Service) {
	rule, scales := elastic.Scales(s.Active())
	if !scales || s.Scaling.Limit == "" {
		return
	}
	name := s.Spec.Name
	p := store.Problem{
		Subject: check.OfService(s), Check: "scaling", Reason: catalog.ScaleLimited, Severity: store.SeverityWarning,
		Cause:  fmt.Sprintf("service %s needs more tasks for its load, but may not grow: %s", name, strings.TrimPrefix(s.Scaling.Limit, "service "+name+": ")),
		Advice: "raise that limit, or scale other services down",
	}
	if s.Scaling.Limit == autoscale.AtMaximum {
		p.Reason = catalog.ScaleMaximum
		p.Cause = fmt.Sprintf("service %s needs more tasks for its load, but is at its maximum of %d", name, rule.Max)
		p.Advice = fmt.Sprintf("raise %s if a task can take more, or else the maximum: `docker service update --label-add %s=%d..%d %s`",
			label.ScaleTarget, label.Scale, rule.Min, 2*rule.Max, name)
	}
	q.Report(check.Finding{Problem: p, CausedBy: []string{check.TasksFail(s.ID)}})
}
