package tasklife

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Texts in the status of a task. Other nodes and meshctl read them, so they must not change.
const (
	// LeftUnhealthy begins the error of a task that runs on after its health check has given up.
	LeftUnhealthy = "unhealthy, and left running"
	// ServesUnhealthy is the message by which the leader lets such a task get connections.
	ServesUnhealthy = "serves, because no task is healthy"
	// FirstStart is a part of the error of a task that has failed while it filled an empty volume.
	FirstStart = "failed while it first filled "
)

// Unhealthy reports whether the container of a task runs, and its health check has given up without a success.
func Unhealthy(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateStarting && t.Why().Has(reasons.LeftUnhealthy)
}

// Ailing reports whether a task that has been healthy runs on while its health check fails.
func Ailing(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && t.Status.Err != "" && t.Why().Has(reasons.LeftUnhealthy)
}

// Serves reports whether a task gets connections, as long as it is wanted.
func Serves(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && !t.Ejected || Unhealthy(t) && t.Why().Has(reasons.ServesUnhealthy)
}
