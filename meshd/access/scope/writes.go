package scope

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/store"
)

// Check implements store.Scope.
func (s Scope) Check(tx *store.Tx) error {
	if tx.Len() > 0 {
		return s.Require(access.Administer, "this change")
	}
	return nil
}
