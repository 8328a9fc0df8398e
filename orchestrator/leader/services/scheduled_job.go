package services

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// awaitsFirstRun reports whether a scheduled job has not started yet.
func (c *cycle) awaitsFirstRun() bool {
	return c.plan != nil && (c.service.JobStatus == nil || c.service.JobStatus.LastExecution.IsZero())
}

// runSchedule starts a run of a scheduled job if one is due, and reports whether it changed
// the service. The same change starts the run and records its time. So a new leader
// continues from stored state and starts no run twice.
func (c *cycle) runSchedule(slots []*slot, d *decision) bool {
	state := store.Schedule{Since: c.service.CreatedAt}
	if c.service.Schedule != nil {
		state = *c.service.Schedule
	}
	due, again := c.plan.Due(state.Since, c.now)
	if !again.IsZero() {
		d.wake(again)
	}
	if due.IsZero() {
		return false
	}
	state.Since = due
	next := *c.service
	next.Schedule = &state
	d.service = &next
	missed := c.now.Sub(due) > cron.Late
	if missed && c.plan.SkipMissed || c.plan.Concurrency == cron.Forbid && c.runInProgress(slots) || c.tooManyRunning(slots) {
		state.Skipped++
		return true
	}
	status := swarm.JobStatus{LastExecution: c.now}
	if old := c.service.JobStatus; old != nil {
		status.JobIteration = old.JobIteration
		if !c.awaitsFirstRun() {
			status.JobIteration.Index++
		}
	}
	next.JobStatus = &status
	return true
}

// tooManyRunning reports whether overlapping runs have accumulated too many tasks. Without
// this limit they would use up all addresses of the swarm.
func (c *cycle) tooManyRunning(slots []*slot) bool {
	if c.plan.Concurrency != cron.Allow {
		return false
	}
	working := 0
	for _, s := range slots {
		for _, t := range s.tasks {
			if !c.mustReplace(t) {
				working++
			}
		}
	}
	return working >= max(limits.TasksOfRuns, 2*Tasks(c.service.Spec.Mode, len(c.nodes)))
}

// runInProgress reports whether a task of the current run has neither completed nor used up
// its restarts.
func (c *cycle) runInProgress(slots []*slot) bool {
	if c.awaitsFirstRun() {
		return false
	}
	ended := func(s *slot) bool { return c.completed(s) || c.finished(s) }
	if c.service.Spec.Mode.GlobalJob != nil {
		byNode := c.slotsByNode(slots)
		return slices.ContainsFunc(slices.Collect(maps.Keys(byNode)), func(id string) bool {
			n := c.nodes[id]
			return n != nil && c.allows(c.service.SpecVersion, n) && placement.Open(n) && !ended(byNode[id])
		})
	}
	total, _ := completions(c.service.Spec.Mode.ReplicatedJob)
	done := 0
	for _, s := range slots {
		if s.number < total && ended(s) {
			done++
		}
	}
	return done < total
}
