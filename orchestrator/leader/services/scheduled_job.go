package services

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// scheduleOf returns the schedule of a job, or nil if there is none.
func scheduleOf(s *store.Service) (plan *cron.Plan) {
	if tasklife.IsJob(s.Spec.Mode) {
		plan, _ = cron.Of(s.Spec.Labels) // the API rejects invalid labels
	}
	return plan
}

// awaitsFirstRun reports whether a scheduled job has not started yet.
func (j *jobRuns) awaitsFirstRun() bool {
	return j.plan != nil && (j.service.JobStatus == nil || j.service.JobStatus.LastExecution.IsZero())
}

// maxRepeatedTime is the largest step back of the clock after which no run is repeated, as with cron. After a larger one, the schedule
// begins anew.
const maxRepeatedTime = 3 * time.Hour

// runSchedule starts a run of a scheduled job if one is due, and reports whether it changed
// the service. The same change starts the run and records its time. So a new leader
// continues from stored state and starts no run twice.
func (j *jobRuns) runSchedule(slots []*slot, d *decision) bool {
	state := *cmp.Or(j.service.Schedule, &store.Schedule{Since: j.service.CreatedAt})
	if state.Since.Sub(j.now) > maxRepeatedTime {
		state.Since, d.service = j.now, new(*j.service)
		d.service.Schedule = &state
		return true
	}
	due, again := j.plan.Due(state.Since, j.now)
	if !again.IsZero() {
		d.wake(again)
	}
	if due.IsZero() {
		return false
	}
	if j.awaitsFirstRun() || j.succeeded(slots, state.Since) {
		state.Fruitless, state.FruitlessSince = 0, time.Time{}
	} else {
		state.Fruitless, state.FruitlessSince = state.Fruitless+1, cmp.Or(state.FruitlessSince, state.Since)
	}
	state.Since = due
	next := *j.service
	next.Schedule = &state
	d.service = &next
	missed := j.now.Sub(due) > cron.Late
	if missed && j.plan.SkipMissed || j.plan.Concurrency == cron.Forbid && j.runInProgress(slots) || j.tooManyRunning(slots) {
		state.Skipped++
		return true
	}
	status := swarm.JobStatus{LastExecution: j.now}
	if old := j.service.JobStatus; old != nil {
		status.JobIteration = old.JobIteration
		if !j.awaitsFirstRun() {
			status.JobIteration.Index++
		}
	}
	next.JobStatus = &status
	return true
}

// succeeded reports whether the current run has succeeded, or a task of an overlapping one has since some time.
func (j *jobRuns) succeeded(slots []*slot, since time.Time) bool {
	earlier := func(t *store.Task) bool {
		return !j.isCurrent(t) && t.Status.State == swarm.TaskStateComplete && t.UpdatedAt.After(since)
	}
	failed := func(s *slot) bool { return !j.completed(s) && j.reconciler.restarts.finished(s) }
	return Tasks(j.service.Spec.Mode, 1) == 0 || slices.ContainsFunc(j.tasks, earlier) ||
		!j.runInProgress(slots) && slices.ContainsFunc(slots, j.completed) && !slices.ContainsFunc(slots, failed)
}

// tooManyRunning reports whether overlapping runs have accumulated too many tasks. Without
// this limit they would use up all addresses of the swarm.
func (j *jobRuns) tooManyRunning(slots []*slot) bool {
	if j.plan.Concurrency != cron.Allow {
		return false
	}
	working := 0
	for _, s := range slots {
		for _, t := range s.tasks {
			if !j.reconciler.evictor.mustReplace(t) {
				working++
			}
		}
	}
	return working >= max(limits.TasksOfRuns, 2*Tasks(j.service.Spec.Mode, len(j.nodes)))
}

// runInProgress reports whether a task of the current run has neither completed nor used up
// its restarts.
func (j *jobRuns) runInProgress(slots []*slot) bool {
	if j.awaitsFirstRun() {
		return false
	}
	ended := func(s *slot) bool { return j.completed(s) || j.reconciler.restarts.finished(s) && !s.stranded }
	if j.service.Spec.Mode.GlobalJob != nil {
		byNode := j.slotsByNode(slots)
		return slices.ContainsFunc(slices.Collect(maps.Keys(byNode)), func(id string) bool {
			n := j.nodes[id]
			return n != nil && j.allows(j.service.SpecVersion, n) && placement.Open(n) && !ended(byNode[id])
		})
	}
	total, _ := completions(j.service.Spec.Mode.ReplicatedJob)
	done := 0
	for _, s := range slots {
		if s.number < total && ended(s) {
			done++
		}
	}
	return done < total
}
