package scheduler

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestEgressNeedsSupport(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("web", func(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.Egress: "n1"} })
		cl.tasks("web", 1, 2)
		cl.expectPending("web.001", "no suitable node (mesh.egress not supported by the meshd version on 2 nodes)")
		cl.changeNode("n2", func(n *store.Node) { n.Description.Engine.Plugins = []swarm.PluginDescription{placement.Routing} })
		cl.expectSpread("web", map[string]int{"n2": 2})
	})
}
