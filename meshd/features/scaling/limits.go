package scaling

import (
	"cmp"

	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/store"
)

func withinLimits(v *store.View, old, next *store.Service) error {
	return cmp.Or(allow.Limits(v, next.Stack(), old, next), spec.CheckGrowth(v, next))
}
