package spec

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkRanges checks the label mesh.ranges.
func checkRanges(v *store.View, s *swarm.ServiceSpec, old *store.Service) error {
	added, err := ranges.Admit(v, s, old)
	for _, r := range added {
		err = cmp.Or(err, allocator.CheckSecondAddrs(v, r))
	}
	if err != nil {
		return fault.Invalid("label %s: %v", label.Ranges, err)
	}
	return nil
}
