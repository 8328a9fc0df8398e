package tasklife

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Texts in the status of a task of a Compose project. Other nodes and meshctl read them, so they must not change.
const (
	// NeverHealthy begins the error of a task that keeps starting after its health check has given up.
	NeverHealthy = "unhealthy, and left running"
	// ServesUnhealthy is the message by which the leader lets such a task get connections.
	ServesUnhealthy = "serves, because no task is healthy"
	// FirstStart is a part of the error of a task that has failed while it filled an empty volume.
	FirstStart = "failed while it first filled "
)

// Unhealthy reports whether the container of a task runs, and its health check has given up without a success.
func Unhealthy(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateStarting && t.Why().Has(reasons.NeverHealthy)
}

// Serves reports whether a task gets connections, as long as it is wanted.
func Serves(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateRunning || Unhealthy(t) && t.Why().Has(reasons.ServesUnhealthy)
}
