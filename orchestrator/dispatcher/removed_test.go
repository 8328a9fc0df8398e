package dispatcher

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestWriterIsRemovedWithItsService(t *testing.T) {
	s, removed, task := store.New(), &store.Service{}, &store.Task{SpecVersion: 1}
	removed.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
	task.ID, task.ServiceID, task.DesiredState = "t", "db", swarm.TaskStateRunning
	storetest.Create(t, s, s.Local(), &store.Spec{ServiceID: "db", Number: 1, Template: removed.Spec.TaskTemplate}, task)
	if (sentTask{task: task, service: removed}).same(task, nil) {
		t.Error("the task is not sent again")
	}
	s.View(func(v *store.View) {
		if got := buildAssignment(v, task).Task.DesiredState; got != swarm.TaskStateRemove {
			t.Errorf("desired state %s, want remove", got)
		}
	})
}
