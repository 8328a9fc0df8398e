package checks

import (
	"cmp"
	"fmt"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/orchestrator/store"
)

// explainLimit returns the texts for a limit that a node has reached. The node may be newer than the leader, and know more limits.
func explainLimit(node string, is store.Condition) (cause, advice string) {
	d, limit := overlimit.Describe(is.Name), is.Name
	if is.Total > 0 {
		limit += fmt.Sprint(" = ", is.Total)
	}
	cause = fmt.Sprintf("node %s has %s (limit %s)", node, cmp.Or(d.Effect, "refused or dropped traffic"), limit)
	return cause, cmp.Or(d.Remedy, "look the limit up in docs/limits.md")
}
