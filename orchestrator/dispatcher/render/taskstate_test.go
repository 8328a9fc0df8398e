package render

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestOfferFollowsTheTaskStates(t *testing.T) {
	for _, c := range []struct {
		state, desired swarm.TaskState
		want           protocol.EndpointState
	}{
		{swarm.TaskStatePending, swarm.TaskStateRunning, ""},
		{swarm.TaskStateAssigned, swarm.TaskStateReady, protocol.EndpointStarting},
		{swarm.TaskStateStarting, swarm.TaskStateRunning, protocol.EndpointStarting},
		{swarm.TaskStateRunning, swarm.TaskStateRunning, protocol.EndpointServing},
		{swarm.TaskStateRunning, swarm.TaskStateShutdown, protocol.EndpointDraining},
		{swarm.TaskStateRunning, swarm.TaskStateRemove, protocol.EndpointDraining},
		{swarm.TaskStatePreparing, swarm.TaskStateShutdown, ""},
		{swarm.TaskStateFailed, swarm.TaskStateRunning, ""},
		{swarm.TaskStateShutdown, swarm.TaskStateShutdown, ""},
		{swarm.TaskStateOrphaned, swarm.TaskStateShutdown, ""},
		{"nonsense", swarm.TaskStateRunning, ""},
	} {
		x := dispatchertest.Task("t", "web", "n1", 9, c.state)
		x.DesiredState = c.desired
		if got := EndpointState(x); got != c.want {
			t.Errorf("observed %s, desired %s: got %q, want %q", c.state, c.desired, got, c.want)
		}
	}
	if got := EndpointState(dispatchertest.Task("t", "web", "", 9, swarm.TaskStateRunning)); got != "" {
		t.Errorf("a task without a node has endpoint state %q", got)
	}
}

func TestAssignedUntilRemovedAndEnded(t *testing.T) {
	for _, c := range []struct {
		state, desired swarm.TaskState
		want           bool
	}{
		{swarm.TaskStateNew, swarm.TaskStateRunning, false},
		{swarm.TaskStatePending, swarm.TaskStateRunning, false},
		{swarm.TaskStateAssigned, swarm.TaskStateReady, true},
		{swarm.TaskStateRunning, swarm.TaskStateShutdown, true},
		{swarm.TaskStateFailed, swarm.TaskStateShutdown, true},
		{swarm.TaskStateRunning, swarm.TaskStateRemove, true},
		{swarm.TaskStateShutdown, swarm.TaskStateRemove, false},
	} {
		x := dispatchertest.Task("t", "web", "n1", 9, c.state)
		x.DesiredState = c.desired
		if got := Assigned(x); got != c.want {
			t.Errorf("observed %s, desired %s: got %v", c.state, c.desired, got)
		}
	}
}
