package scheduler

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

// While a cluster is upgraded node by node, tasks on node-local networks must go to
// upgraded nodes.
func TestNodeLocalNetworksNeedSupport(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 3, func(i int, n *store.Node) {
			if i == 2 {
				n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(feature.LocalNetworks)}
			}
		})
		n := &store.Network{Ready: true}
		n.ID, n.Spec.DriverConfiguration = "br", &swarm.Driver{Name: "bridge"}
		cl.do(func(tx *store.Tx) { tx.Create(n) })
		on := func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "br"}}
			s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 2}
		}
		cl.service("web", on)
		cl.tasks("web", 1, 3)
		cl.expectSpread("web", map[string]int{"n2": 2})
		cl.expectPending("web.003", "no suitable node (node-local networks not supported by the meshd version on 2 nodes; max replicas per node limit exceed)")
		cl.store.View(func(v *store.View) {
			for _, verdict := range Explain(v, v.Task("web.003")) {
				if unsupported := strings.Contains(strings.Join(verdict.Reasons, "; "), "meshd version"); unsupported != (verdict.NodeID != "n2") {
					t.Errorf("%s: %v", verdict.NodeID, verdict.Reasons)
				}
			}
		})
		cl.stop()
		cl.start() // a new leader
		cl.changeNode("n3", func(n *store.Node) {
			n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(feature.LocalNetworks)}
		})
		cl.expectSpread("web", map[string]int{"n2": 2, "n3": 1})
	})
}
