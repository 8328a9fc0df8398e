package identity

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/store"
)

// A compromised node may report the same container for thousands of tasks. Each further
// report would have to be compared with all of them, while the store is locked.
func TestContainerOfManyTasks(t *testing.T) {
	w := dispatchertest.New(t)
	id := func(i int) string { return strings.Repeat("c", 60) + fmt.Sprintf("%04x", i) } // the short form is the same
	w.Change(func(tx *store.Tx) {
		for i := range maxTasksOfContainer {
			a := &store.Task{Task: swarm.Task{ID: store.NewID(), NodeID: "n1"}}
			a.Status.State, a.Status.ContainerStatus = swarm.TaskStateRunning, &swarm.ContainerStatus{ContainerID: id(i)}
			tx.Create(a)
		}
	})
	w.Store.View(func(v *store.View) {
		if got := UniqueContainerID(v, nil, "n1", id(maxTasksOfContainer)); got == "" {
			t.Errorf("rejected with %d tasks", maxTasksOfContainer)
		}
	})
	w.Add(dispatchertest.Task("one-more", "web", "n1", 9, swarm.TaskStateRunning))
	w.Change(func(tx *store.Tx) {
		more := *tx.Task("one-more")
		more.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: id(maxTasksOfContainer)}
		tx.Update(&more)
	})
	w.Store.View(func(v *store.View) {
		if got := UniqueContainerID(v, nil, "n1", id(maxTasksOfContainer+1)); got != "" {
			t.Errorf("accepted for more than %d tasks", maxTasksOfContainer)
		}
		if got := UniqueContainerID(v, v.Task("one-more"), "n1", id(maxTasksOfContainer)); got == "" {
			t.Error("a task loses its container")
		}
	})
}
