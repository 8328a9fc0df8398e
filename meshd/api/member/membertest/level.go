package membertest

import (
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

// Upgrade brings the cluster and its nodes to the highest level.
func (c *Control) Upgrade(t testing.TB) {
	t.Helper()
	c.Change(t, func(tx *store.Tx) error {
		cluster := *tx.Cluster()
		cluster.Level = store.Capability
		tx.Update(&cluster)
		for _, n := range tx.Nodes() {
			next := *n
			next.Description = store.WithVersion(n.Description, "test")
			tx.Update(&next)
		}
		return nil
	})
}

// Service returns the service with a name, or nil if there is none.
func (c *Control) Service(name string) (s *store.Service) {
	c.store.View(func(v *store.View) { s = v.ServiceByName(name) })
	return s
}
