package dispatcher

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestServingWaitsForEverySubscriber(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateStarting))
	w.Add(dispatchertest.Task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	serving := func(id string) (ok bool) {
		w.Store.View(func(v *store.View) { ok = d.Serving(v)(v.Task(id)) })
		return ok
	}
	if serving("w2") {
		t.Error("a task that ran before the manager watched the store is reported as serving")
	}
	w.Set("w1", swarm.TaskStateRunning, swarm.TaskStateRunning)
	eventually.True(t, "the task to serve", func() bool { _, ok := d.cache.servingIndex("w1"); return ok })
	ack := func(node string, mesh, user uint64) {
		d.liveness.Ack(node, protocol.Ack{Networks: map[string]uint64{dispatchertest.MeshNet: mesh, dispatchertest.UserNet: user}})
	}
	now, _ := d.cache.servingIndex("w1") // not w.Index(), because the leader may have changed a node since
	for _, step := range []struct {
		node       string
		mesh, user uint64
		want       bool
	}{
		{"n1", now, now, false},
		{"n2", now, now - 1, false},
		{"n2", now, now, false}, // web publishes a port, so n3 needs its tasks, too
		{"n3", now - 1, 0, false},
		{"n3", now, 0, true},
	} {
		if ack(step.node, step.mesh, step.user); serving("w1") != step.want {
			t.Errorf("after %+v: serving is %t", step, !step.want)
		}
	}
	w.Set("w1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	eventually.True(t, "the task to be withdrawn", func() bool { _, ok := d.cache.servingIndex("w1"); return !ok })
}
