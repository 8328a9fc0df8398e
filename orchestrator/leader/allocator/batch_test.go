package allocator

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// limitBatches rejects batches above a size, as raft's log does.
func (cl *testCluster) limitBatches(limit int) {
	cl.prop.Refuse(func(b store.Batch) error {
		data, err := b.Encode()
		if err == nil && len(data) > limit {
			return store.ErrTooLarge
		}
		return err
	})
}

// Tasks on many networks take more space than a log entry has, so they are stored in
// smaller batches.
func TestOversizedBatchIsSplit(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("front"), newNetwork("back"))
		cl.service("web", []string{"front", "back"})
		cl.stop()
		cl.tasks("web", 1, 100)
		cl.limitBatches(2000)
		cl.start()
		cl.store.View(func(v *store.View) {
			for _, task := range v.TasksOfService("web") {
				if task.Status.State != swarm.TaskStatePending || len(task.NetworksAttachments) != 3 {
					t.Fatalf("task %s is %s with %d networks", task.ID, task.Status.State, len(task.NetworksAttachments))
				}
			}
		})
	})
}

// A service may publish as many ports as RTP needs.
func TestManyPorts(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.limitBatches(store.MaxBatch)
		var ports []swarm.PortConfig
		for i := range limits.Ports {
			ports = append(ports, swarm.PortConfig{
				Name: strings.Repeat("n", limits.PortNames/limits.Ports), Protocol: "udp",
				TargetPort: uint32(i + 1), PublishedPort: uint32(10000 + i), PublishMode: swarm.PortConfigPublishModeIngress,
			})
		}
		cl.service("phone", nil, ports...)
		cl.store.View(func(v *store.View) {
			if got := len(v.Service("phone").Endpoint.Ports); got != limits.Ports {
				t.Errorf("%d ports are published", got)
			}
		})
	})
}
