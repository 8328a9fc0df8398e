// Package scope decides which objects a restricted user reads and writes.
//
// This package is internal to meshd. Other modules should not import it.
package scope

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/store"
)

// Scope implements store.Scope for a user.
type Scope struct{ access.User }

// Sees implements store.Scope.
func (s Scope) Sees(v *store.View, o store.Object) bool {
	switch o.(type) {
	case *store.Cluster, *store.Node: // handlers need the level and the nodes; the routes that show their secrets are for admins
		return true
	case *store.Service, *store.Task, *store.Spec, *store.Network, *store.Secret, *store.Config, *store.Deploy, *store.Revision, *store.Stack:
		return s.Covers(owner.Of(v, o))
	}
	return false
}
