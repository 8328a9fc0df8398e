package services

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// This file decides which tasks get connections, where that does not follow from their states.

// choosePrimary stores who is the primary, and reports whether that changes anything. It drops the claims of tasks that nobody checks, so
// that a node which returns has to claim again.
func choosePrimary(s snapshot, d *decision) bool {
	used, old := primary.Used(s.service), s.service.Primary
	if !used && old.Since.IsZero() {
		return false
	}
	for _, t := range s.tasks {
		if t.Claim.Passes && !tasklife.Ended(t) && (!used || !primary.Runs(s.view, t)) {
			next := *t
			next.Claim = protocol.Claim{}
			d.update(&next)
		}
	}
	next := *s.service
	next.Primary = store.Primary{Since: s.now}
	if all := primary.Claimants(s.view, s.service); !used {
		next.Primary = store.Primary{}
	} else if len(all) > 0 {
		next.Primary.Task, next.Primary.Name = all[0].ID, tasklife.Name(s.view, all[0])
	}
	if next.Primary.Task != old.Task || used == old.Since.IsZero() {
		d.service = &next
	}
	return d.service != nil || len(d.steps) > 0
}

// hasPrimary reports whether the primary of the service runs in a slot.
func (c *cycle) hasPrimary(s *slot) bool {
	return slices.ContainsFunc(s.wanted, func(t *store.Task) bool { return t.ID == c.service.Primary.Task })
}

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
