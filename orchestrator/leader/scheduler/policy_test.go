package scheduler

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestTasksUnderPolicyNeedAFilter(t *testing.T) {
	const reason = "no suitable node (network policy not supported by the kernel on 2 nodes)"
	runCluster(t, func(cl *testCluster) {
		run := func(name, network string, labels map[string]string) {
			cl.service(name, func(s *swarm.ServiceSpec) {
				s.Labels, s.TaskTemplate.Networks = labels, []swarm.NetworkAttachmentConfig{{Target: network}}
			})
			task := pending(name, 1)
			task.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: network}}}
			cl.do(func(tx *store.Tx) { tx.Create(task) })
		}
		cl.do(func(tx *store.Tx) {
			tx.Create(&store.Cluster{Level: store.Capability})
			tx.Create(&store.Network{Network: swarm.Network{ID: "back"}})
		})
		cl.nodes(1, 2, nil)
		run("db", "back", map[string]string{label.AllowFrom: "web"})
		run("neighbour", "back", nil)
		run("other", "front", nil)
		cl.expectPending("db.001", reason)
		cl.expectPending("neighbour.001", reason)
		cl.expectSpread("other", map[string]int{"n1": 1})

		cl.do(func(tx *store.Tx) {
			s := *tx.Service("db")
			s.Spec.Labels = map[string]string{label.AllowFrom: "none"}
			tx.Update(&s)
		})
		cl.expectSpread("neighbour", map[string]int{"n2": 1})

		cl.do(func(tx *store.Tx) {
			c := *tx.Cluster()
			c.Spec.Labels = map[string]string{label.Restricted: "192.0.2.0/24"}
			tx.Update(&c)
		})
		run("late", "front", nil)
		cl.expectPending("late.001", reason)
		cl.changeNode("n2", func(n *store.Node) {
			n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.NetworkPolicy)}
		})
		cl.expectSpread("db", map[string]int{"n2": 1})
		cl.expectSpread("late", map[string]int{"n2": 1})
	})
}
