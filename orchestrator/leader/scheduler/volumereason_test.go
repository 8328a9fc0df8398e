package scheduler

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func TestAdviceForVolumeOfRejoinedNode(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, func(_ int, n *store.Node) {
			n.Description.Hostname, n.Status.State, n.Status.Message = "alpha", swarm.NodeStateDown, "the node left the swarm"
		})
		cl.service("db", func(s *swarm.ServiceSpec) {
			s.Labels = map[string]string{label.Volume: volumes.Pinned}
			s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
			s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}}
		})
		cl.do(func(tx *store.Tx) {
			c := &store.Cluster{Level: store.Capability}
			c.ID = store.ClusterID
			tx.Save(c)
		})
		cl.do(func(tx *store.Tx) {
			tx.Create(&store.Volume{Name: "data", NodeID: "n1", Hostname: "alpha", Services: []string{"db"}})
		})
		cl.tasks("db", 1, 1)
		const waits = "no suitable node (volume data is on node alpha, which "
		cl.expectPending("db.001", waits+"is down, and it has no backup; "+
			"bring the node back, or start with an empty volume: meshctl volume release data)")
		cl.nodes(2, 2, func(_ int, n *store.Node) { n.Description.Hostname = "alpha" })
		cl.expectPending("db.001", waits+"has left and joined again; remove its former entry: meshctl node rm n1)")
	})
}
