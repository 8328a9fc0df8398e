package volumes

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestOnlyStartingTasksKeepAMoveOnADrainedNode(t *testing.T) {
	for state, want := range map[swarm.TaskState]bool{swarm.TaskStateStarting: false, swarm.TaskStateRunning: true} {
		cluster, node, service, task := &store.Cluster{Level: store.Capability, PinsVolumes: true}, &store.Node{}, &store.Service{}, &store.Task{SpecVersion: 1}
		cluster.ID, node.ID, service.ID, task.ID = "c", "to", "s", "t"
		node.Spec.Availability = swarm.NodeAvailabilityDrain
		node.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.VolumeOps)}
		service.Spec.Name, service.Spec.Mode.Replicated = "app", &swarm.ReplicatedService{}
		service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
		task.ServiceID, task.NodeID, task.Slot, task.Status.State = "s", "to", 1, state
		s := store.New()
		storetest.Create(t, s, s.Local(), cluster)
		storetest.Create(t, s, s.Local(), node, service, &store.Spec{ServiceID: "s", Number: 1, Template: service.Spec.TaskTemplate}, task,
			&store.Volume{Name: "data", NodeID: "to", Services: []string{"app", "cron"}})
		s.View(func(v *store.View) {
			if err := Overtaken(v, &store.VolumeOp{Volumes: []string{"data"}, From: "from", To: "to"}); (err != nil) != want {
				t.Errorf("with a task that is %s: got %v, want an error: %v", state, err, want)
			}
		})
	}
}
