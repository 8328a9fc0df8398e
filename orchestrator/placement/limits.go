package placement

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// IgnoredLimits returns the kinds of a task's limits that a node's engine discards, because the kernel lacks the controller. l may be nil.
func IgnoredLimits(d *swarm.NodeDescription, l *swarm.Limit) (kinds []string) {
	if l == nil {
		return nil
	}
	if l.MemoryBytes > 0 && store.Supports(d, capability.NoMemoryLimit) {
		kinds = append(kinds, "memory")
	}
	if l.NanoCPUs > 0 && store.Supports(d, capability.NoCPULimit) {
		kinds = append(kinds, "CPU")
	}
	if l.Pids > 0 && store.Supports(d, capability.NoProcessLimit) {
		kinds = append(kinds, "processes")
	}
	return kinds
}
