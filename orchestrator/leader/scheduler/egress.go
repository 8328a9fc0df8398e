package scheduler

import (
	"github.com/meshd/meshd/orchestrator/label/egress"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

func (l *Loop) observeEgress(s *store.Service) {
	if has := egress.Requested(s); has != l.egress[s.ID] {
		l.egress[s.ID], l.retryUnschedulable = has, true
	}
}

func supportsEgress(n *node, req *requirements) bool {
	return !req.egress || placement.Routes(n.Description)
}
