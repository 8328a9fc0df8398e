package render

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Live reports whether a task has a container on its node or will get one.
func Live(t *store.Task) bool {
	return t.NodeID != "" && tasklife.Placed(t) && !tasklife.Ended(t)
}

// Assigned reports whether the node of a task has to know it. A task to be removed stays assigned
// until it has ended, so that the node can drain and stop it. Ended tasks stay assigned for their
// logs.
func Assigned(t *store.Task) bool {
	return tasklife.Placed(t) && (t.DesiredState != swarm.TaskStateRemove || !tasklife.Ended(t))
}

// EndpointState returns the state of a task as an endpoint, or "" if it is none. t may be nil.
func EndpointState(t *store.Task) protocol.EndpointState {
	if t == nil || !Live(t) {
		return ""
	}
	running := tasklife.Serves(t) && !t.Hook() // a hook never gets connections
	switch {
	case t.Ejected:
		return protocol.EndpointDraining
	case !tasklife.Wanted(t) && !tasklife.KeepsTraffic(t):
		if running {
			return protocol.EndpointDraining
		}
		return ""
	case running:
		return protocol.EndpointServing
	}
	return protocol.EndpointStarting
}
