package runner

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
)

// docker commit copies the labels of a task's container into the image, and so into all containers
// of that image. meshd must neither mistake them for the task nor remove them.
func (f *fixture) testCopiedLabels(t *testing.T) {
	const image = "127.0.0.1:1/copy:1"
	task := f.run(t, testTask("copied1"))
	if _, err := f.engine.api.ContainerCommit(f.ctx, task, client.ContainerCommitOptions{Reference: image, NoPause: true}); err != nil {
		t.Fatal(err)
	}
	byHand, err := f.engine.api.ContainerCreate(f.ctx, client.ContainerCreateOptions{Name: "by-hand", Config: &container.Config{Image: image}})
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string) {
		t.Helper()
		list, err := f.List(f.ctx)
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, c := range list {
			if c.ID == byHand.ID {
				t.Errorf("%s: the container of the copied image was listed", what)
			}
			found = found || c == (agent.Container{ID: task, TaskID: "copied1", State: agent.ContainerRunning})
		}
		if !found {
			t.Errorf("%s: the task is not in %+v", what, list)
		}
		if id, err := f.findContainer(f.ctx, "copied1"); id != task {
			t.Errorf("%s: logs of container %s, %v", what, id, err)
		}
	}
	check("with its own name")
	if _, err := f.engine.api.ContainerRename(f.ctx, task, client.ContainerRenameOptions{NewName: "renamed"}); err != nil {
		t.Fatal(err)
	}
	check("renamed")
}
