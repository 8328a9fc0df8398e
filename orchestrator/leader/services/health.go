package services

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// The health checks of all replicas may fail for one cause, such as a database that is away. So a node only reports that a running task is
// ailing. The task keeps its connections unless a sibling is healthy, and is ended only when no other replica is starting or
// has just become healthy.

// ailingPatience is how long a task beside a healthy sibling waits for its turn. That sibling shows that the cause is not a common one.
const ailingPatience = time.Minute

// replaceAiling ejects and evicts the tasks whose health checks fail, and undoes that for those that have recovered.
func (r *restarts) replaceAiling(d *decision) {
	var concerned []*store.Task
	var healthySince time.Time
	healthy, busy, evicting, replicas := false, false, false, 0
	for _, t := range r.tasks {
		if !tasklife.Wanted(t) {
			continue
		}
		runs, ails := t.Status.State == swarm.TaskStateRunning, tasklife.Ailing(t)
		replicas++
		if runs && !ails {
			healthy, healthySince = true, control.Earlier(healthySince, t.UpdatedAt)
			busy = busy || r.now.Sub(t.UpdatedAt) < ailingPatience // the next checks of its siblings may pass too
		}
		busy, evicting = busy || !runs && !stuck(t), evicting || ails && t.Evicted
		if runs && (ails || t.Ejected) {
			concerned = append(concerned, t)
		}
	}
	primary := r.service.Primary.Task
	slices.SortFunc(concerned, func(a, b *store.Task) int { return cmp.Or(a.UpdatedAt.Compare(b.UpdatedAt), cmp.Compare(a.ID, b.ID)) })
	if i := slices.IndexFunc(concerned, func(t *store.Task) bool { return t.ID == primary }); i >= 0 {
		concerned = slices.Concat(concerned[:i], concerned[i+1:], concerned[i:i+1])
	}
	for _, t := range concerned {
		next, due := *t, latest(t.UpdatedAt, healthySince).Add(ailingPatience)
		switch {
		case !tasklife.Ailing(t):
			next.Evicted = false
		case evicting, replicas > 1 && !r.wouldRestart(t):
		case !busy || healthy && !due.After(r.now):
			next.Evicted, evicting = true, true
		case healthy:
			d.wake(due)
		}
		next.Ejected = next.Evicted || tasklife.Ailing(t) && healthy && t.ID != primary
		if next.Ejected != t.Ejected || next.Evicted != t.Evicted {
			d.update(&next)
		}
	}
}

// wouldRestart reports whether a task gets a successor if it fails now.
func (r *restarts) wouldRestart(t *store.Task) bool {
	failed := *t
	failed.Status.State, failed.UpdatedAt = swarm.TaskStateFailed, r.now
	return r.mayRestart(&failed)
}

// serveUnhealthy gives connections to the tasks of a project whose health checks have given up, as long as no task has passed its own.
// Many checks never pass, which nobody notices with Compose.
func serveUnhealthy(tasks []*store.Task, d *decision) {
	healthy := slices.ContainsFunc(tasks, func(t *store.Task) bool { return tasklife.Wanted(t) && t.Status.State == swarm.TaskStateRunning })
	for _, t := range tasks {
		if tasklife.Unhealthy(t) && tasklife.Wanted(t) && tasklife.Serves(t) == healthy {
			next := *t
			next.Status.Message = tasklife.ServesUnhealthy
			if healthy {
				next.Status.Message = string(swarm.TaskStateStarting)
			}
			next.SetReason(t.Why() ^ reasons.ServesUnhealthy)
			d.update(&next)
		}
	}
}
