package services

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// serveUnhealthy gives connections to the tasks of a project whose health checks have given up, as long as no task is healthy. Many checks
// never pass, which nobody notices with Compose.
func serveUnhealthy(tasks []*store.Task, d *decision) {
	healthy := slices.ContainsFunc(tasks, func(t *store.Task) bool { return tasklife.Wanted(t) && t.Status.State == swarm.TaskStateRunning })
	for _, t := range tasks {
		if tasklife.Unhealthy(t) && tasklife.Wanted(t) && tasklife.Serves(t) == healthy {
			next := *t
			if next.Status.Message = tasklife.ServesUnhealthy; healthy {
				next.Status.Message = string(swarm.TaskStateStarting)
			}
			next.SetReason(t.Why() ^ reasons.ServesUnhealthy)
			d.update(&next)
		}
	}
}

// failsUpdate reports whether a new task counts as a failure. An unhealthy one is left running, unless the service asks for a rollback.
func failsUpdate(t *store.Task, config swarm.UpdateConfig) bool {
	return tasklife.Failed(t) || tasklife.Unhealthy(t) && config.FailureAction == swarm.UpdateFailureActionRollback
}
