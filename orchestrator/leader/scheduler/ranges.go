package scheduler

import (
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

func (l *Loop) observeRanges(s *store.Service) {
	if has := s.Active().Labels[label.Ranges] != ""; has != l.routers[s.ID] {
		l.routers[s.ID], l.retryUnschedulable = has, true
	}
}

func supportsRanges(n *node, req *requirements) bool {
	return !req.router || placement.Routes(n.Description)
}
