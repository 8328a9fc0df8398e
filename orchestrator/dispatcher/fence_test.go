package dispatcher

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// A node may come back with an earlier version, which would run its fenced tasks without a lease.
func TestEarlierVersionsShutFencedTasksDown(t *testing.T) {
	w := newTestCluster(t)
	fenced := dispatchertest.Task("d1", "db", "n2", 13, swarm.TaskStateAssigned)
	fenced.Fenced = true
	w.Add(fenced)
	n := w.serveNode(Config{}, "n2")
	for want, description := range map[swarm.TaskState]swarm.NodeDescription{
		swarm.TaskStateShutdown: {}, swarm.TaskStateRunning: store.WithVersion(swarm.NodeDescription{}, "1.0.0"),
	} {
		var got swarm.TaskState
		err := n.session(protocol.SessionRequest{Description: description}, func(m protocol.Message) bool {
			if m.Tasks == nil {
				return true
			}
			for _, a := range m.Tasks.Set {
				if a.Fenced {
					got = a.Task.DesiredState
				}
			}
			return false
		})
		if err != nil || got != want {
			t.Errorf("engine labels %v: desired state %q, error %v, want %s", description.Engine.Labels, got, err, want)
		}
	}
}
