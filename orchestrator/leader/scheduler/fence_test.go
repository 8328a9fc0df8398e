package scheduler

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestFencedTasksAvoidEarlierVersions(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		upgrade := func(n *store.Node) { n.Description = store.WithVersion(n.Description, "1.0.0") }
		cl.nodes(1, 2, func(int, *store.Node) {})
		cl.service("db", func(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.Fence: "true"} })
		cl.tasks("db", 1, 2)
		cl.expectPending("db.001", "no suitable node (mesh.fence not supported by the meshd version on 2 nodes)")
		cl.changeNode("n2", upgrade)
		cl.expectSpread("db", map[string]int{"n2": 2})
	})
}
