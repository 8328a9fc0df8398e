package scheduler

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestMulticastNeedsSupport(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, func(_ int, n *store.Node) { n.Description.Engine.Plugins = nil })
		n := &store.Network{Ready: true}
		n.ID, n.Spec.DriverConfiguration = "lan", &swarm.Driver{Options: map[string]string{protocol.OptionMulticast: "true"}}
		cl.do(func(tx *store.Tx) { tx.Create(n) })
		cl.service("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "lan"}} })
		cl.tasks("web", 1, 2)
		cl.expectPending("web.001", "no suitable node (mesh.multicast not supported by the meshd version on 2 nodes)")
		cl.changeNode("n2", func(n *store.Node) {
			n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(feature.Routing)}
		})
		cl.expectSpread("web", map[string]int{"n2": 2})
	})
}
