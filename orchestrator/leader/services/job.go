package services

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/store"
)

// The tasks of a job run to completion. Each run of a job is an iteration. Within an
// iteration, a slot (a replica or a node) is done when one of its tasks has completed.
// Tasks of earlier iterations are stopped, and their successors wait until they have.

// jobRuns starts the runs of a job, and decides which slots the reconciler fills.
type jobRuns struct {
	*cycle
	reconciler *reconciler
	plan       *cron.Plan // nil without a schedule
}

// reconcileJob reconciles the tasks of a job.
func (j *jobRuns) reconcileJob(slots []*slot, d *decision) {
	if j.plan != nil && j.runSchedule(slots, d) {
		return // the change of the service triggers another reconciliation
	}
	if j.awaitsFirstRun() {
		return
	}
	j.stopEarlierRuns(slots, d)
	if j.service.Spec.Mode.GlobalJob != nil {
		slots = j.reconciler.reconcileGlobal(slots, j.completed, d)
	} else {
		slots = j.reconcileReplicatedJob(slots, d)
	}
	j.reconciler.launcher.promoteReady(slots, d)
}

// stopEarlierRuns stops tasks of earlier runs. If the schedule allows runs to overlap, it
// lets them finish, but does not restart them.
func (j *jobRuns) stopEarlierRuns(slots []*slot, d *decision) {
	overlap := j.plan != nil && j.plan.Concurrency == cron.Allow
	for _, s := range slots {
		s.wanted = slices.DeleteFunc(s.wanted, func(t *store.Task) bool {
			if j.isCurrent(t) {
				return false
			}
			if !overlap || j.reconciler.evictor.mustReplace(t) {
				d.advance(t, swarm.TaskStateShutdown)
			}
			return true
		})
	}
}

// completed reports whether the slot is done in the current run.
func (j *jobRuns) completed(s *slot) bool {
	return slices.ContainsFunc(s.tasks, func(t *store.Task) bool {
		return t.Status.State == swarm.TaskStateComplete && j.isCurrent(t)
	})
}

// reconcileReplicatedJob fills slots in the order of their numbers until as many as allowed
// are running, and returns those.
func (j *jobRuns) reconcileReplicatedJob(slots []*slot, d *decision) []*slot {
	total, atOnce := completions(j.service.Spec.Mode.ReplicatedJob)
	byNumber := make(map[int]*slot, len(slots))
	for _, s := range slots {
		if s.number < total {
			byNumber[s.number] = s
			continue
		}
		d.remove(s.tasks) // a slot of an earlier run with more completions
	}
	var working []*slot
	running := map[int]bool{}
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		s := byNumber[number]
		if len(s.wanted) == 0 && !(s.stranded && j.isJobWithoutRetry()) || j.completed(s) { // such a task may still work
			continue
		}
		j.reconciler.reconcileSlot(s, true, d)
		working, running[number] = append(working, s), true
	}
	if j.maxTasks > 0 {
		total = min(total, j.maxTasks)
	}
	free := j.reconciler.slotsToFill(working, atOnce)
	for number := 0; number < total && free > 0; number++ {
		s := byNumber[number]
		if s == nil {
			s = &slot{number: number}
		}
		if running[number] || j.completed(s) || j.reconciler.restarts.finished(s) {
			continue
		}
		j.reconciler.reconcileSlot(s, true, d)
		working = append(working, s)
		free--
	}
	return working
}

// completions returns how many tasks have to complete, and how many may run at once.
func completions(job *swarm.ReplicatedJob) (total, atOnce int) {
	concurrent := cmp.Or(job.MaxConcurrent, new(uint64(1)))
	return count(*cmp.Or(job.TotalCompletions, concurrent)), count(*concurrent)
}
