package dispatcher

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// terminal reports whether a task in this state has ended.
func terminal(s swarm.TaskState) bool { return tasklife.Before(swarm.TaskStateRunning, s) }

// live reports whether a task has a container on its node or will get one.
func live(t *store.Task) bool {
	return t.NodeID != "" && tasklife.Placed(t) && !terminal(t.Status.State)
}

// assigned reports whether the node of a task has to know it. A task to be removed stays assigned
// until it has ended, so that the node can drain and stop it. Ended tasks stay assigned for their
// logs.
func assigned(t *store.Task) bool {
	return tasklife.Placed(t) && (t.DesiredState != swarm.TaskStateRemove || !tasklife.Ended(t))
}

// endpointState returns the state of a task as an endpoint, or "" if it is none.
func endpointState(t *store.Task) protocol.EndpointState {
	running := t.Status.State == swarm.TaskStateRunning && !t.Hook() // a hook never gets connections
	switch {
	case !live(t):
		return ""
	case !tasklife.Wanted(t):
		if running {
			return protocol.EndpointDraining
		}
		return ""
	case running:
		return protocol.EndpointServing
	}
	return protocol.EndpointStarting
}

// advances reports whether a status is newer than the stored one. States only move forward, and the
// status of an ended task is final.
func advances(old, next swarm.TaskStatus) bool {
	from, to := tasklife.Rank(old.State), tasklife.Rank(next.State)
	if to > from {
		return !terminal(old.State)
	}
	return to == from && to > 0 && !sameStatus(old, next)
}

func sameStatus(a, b swarm.TaskStatus) bool {
	if (a.ContainerStatus == nil) != (b.ContainerStatus == nil) {
		return false
	}
	if a.ContainerStatus != nil && *a.ContainerStatus != *b.ContainerStatus {
		return false
	}
	return a.Message == b.Message && a.Err == b.Err && slices.Equal(a.PortStatus.Ports, b.PortStatus.Ports)
}
