package services

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// The tasks of a job run to completion. Each run of a job is an iteration. Within an
// iteration, a slot (a replica or a node) is done when one of its tasks has completed.
// Tasks of earlier iterations are stopped, and their successors wait until they have.

// reconcileJob reconciles the tasks of a job.
func (c *cycle) reconcileJob(slots []*slot, d *decision) {
	if c.plan != nil && c.runSchedule(slots, d) {
		return // the change of the service triggers another reconciliation
	}
	if c.awaitsFirstRun() {
		return
	}
	c.stopEarlierRuns(slots, d)
	if c.service.Spec.Mode.GlobalJob != nil {
		slots = c.reconcileGlobal(slots, c.completed, d)
	} else {
		slots = c.reconcileReplicatedJob(slots, d)
	}
	c.promoteReady(slots, d)
}

// numberedFromZero reports whether slot numbers start at zero. Swarm numbers the slots of
// replicated jobs from 0, and those of replicated services from 1.
func (c *cycle) numberedFromZero() bool { return c.service.Spec.Mode.ReplicatedJob != nil }

// iteration returns the number of the current run of the job.
func (c *cycle) iteration() uint64 {
	if c.service.JobStatus == nil {
		return 0
	}
	return c.service.JobStatus.JobIteration.Index
}

// isCurrent reports whether a task belongs to the current version of the service or, for a
// job, to the current run.
func (c *cycle) isCurrent(t *store.Task) bool {
	if tasklife.IsJob(c.service.Spec.Mode) {
		return t.JobIteration != nil && t.JobIteration.Index == c.iteration()
	}
	return t.SpecVersion == c.service.SpecVersion
}

// targetState returns the desired state of a task that should do its work now.
func (c *cycle) targetState() swarm.TaskState {
	if tasklife.IsJob(c.service.Spec.Mode) {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// stopEarlierRuns stops tasks of earlier runs. If the schedule allows runs to overlap, it
// lets them finish, but does not restart them.
func (c *cycle) stopEarlierRuns(slots []*slot, d *decision) {
	overlap := c.plan != nil && c.plan.Concurrency == cron.Allow
	for _, s := range slots {
		s.wanted = slices.DeleteFunc(s.wanted, func(t *store.Task) bool {
			if c.isCurrent(t) {
				return false
			}
			if overlap && !c.mustReplace(t) {
				return true
			}
			d.steps = append(d.steps, stepTo(swarm.TaskStateShutdown, t)...)
			return true
		})
	}
}

// completed reports whether the slot is done in the current run.
func (c *cycle) completed(s *slot) bool {
	return slices.ContainsFunc(s.tasks, func(t *store.Task) bool {
		return t.Status.State == swarm.TaskStateComplete && c.isCurrent(t)
	})
}

// reconcileReplicatedJob fills slots in the order of their numbers until as many as allowed
// are running, and returns those.
func (c *cycle) reconcileReplicatedJob(slots []*slot, d *decision) []*slot {
	job := c.service.Spec.Mode.ReplicatedJob
	total, atOnce := completions(job)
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
		if len(s.wanted) == 0 || c.completed(s) {
			continue
		}
		c.reconcileSlot(s, true, d)
		working, running[number] = append(working, s), true
	}
	if c.maxTasks > 0 {
		total = min(total, c.maxTasks)
	}
	free := c.slotsToFill(working, atOnce)
	for number := 0; number < total && free > 0; number++ {
		s := byNumber[number]
		if s == nil {
			s = &slot{number: number}
		}
		if running[number] || c.completed(s) || c.finished(s) {
			continue
		}
		c.reconcileSlot(s, true, d)
		working = append(working, s)
		free--
	}
	return working
}

// completions returns how many tasks have to complete, and how many may run at once.
func completions(job *swarm.ReplicatedJob) (total, atOnce int) {
	atOnce = 1
	if job.MaxConcurrent != nil {
		atOnce = count(*job.MaxConcurrent)
	}
	total = atOnce
	if job.TotalCompletions != nil {
		total = count(*job.TotalCompletions)
	}
	return total, atOnce
}
