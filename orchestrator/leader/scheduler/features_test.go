package scheduler

import (
	"strconv"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestLabelsNeedSupport(t *testing.T) {
	for name, needs := range map[string]feature.Feature{label.Egress: feature.Routing, label.Ranges: feature.Routing, label.Fence: feature.Leases} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1, 2, nil)
			cl.service("web", func(s *swarm.ServiceSpec) { s.Labels = map[string]string{name: "true"} })
			cl.tasks("web", 1, 2)
			cl.expectPending("web.001", "no suitable node ("+name+" not supported by the meshd version on 2 nodes)")
			cl.changeNode("n2", func(n *store.Node) {
				n.Description.Engine.Labels = map[string]string{label.Capability: strconv.Itoa(needs.Level)}
				n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(needs)}
			})
			cl.expectSpread("web", map[string]int{"n2": 2})
		})
	}
}

func TestViewersAvoidEarlierNodes(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("web", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{label.API: "viewer"}}
		})
		cl.tasks("web", 1, 2)
		cl.expectPending("web.001", "no suitable node (mesh.api not supported by the meshd version on 2 nodes)")
		cl.changeNode("n2", func(n *store.Node) { n.Description.Engine.Labels = map[string]string{label.Capability: "3"} })
		cl.expectSpread("web", map[string]int{"n2": 2})
	})
}
