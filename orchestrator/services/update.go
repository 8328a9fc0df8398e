package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	// servingTimeout is how long an update waits for nodes that do not know the endpoint
	// of a new task yet, and servingPoll how often it checks.
	servingTimeout = 2 * time.Second
	servingPoll    = 50 * time.Millisecond
)

// During an update, a slot is in one of these states:
//
//	new task     old task  state     next step
//	none         wanted    outdated  create the new task; with stop-first, stop the old one before it starts
//	none         wanted    skipped   none: its node takes no new tasks, or the new version used up its restarts
//	not running  wanted    updating  wait; with stop-first, or if there is no room for both, stop the old task
//	running      wanted    updating  stop the old task
//	not running  none      updating  wait, unless a new task failed in the slot before
//	running      none      updating  wait for the update delay
//	running      none      updated   none, the delay has passed
//
// Restarts and scale-ups create tasks of the new version, too. Such slots are updated.

// rollout is the progress of a rolling update.
type rollout struct {
	config   swarm.UpdateConfig
	total    int
	started  time.Time
	outdated []*slot
	updating int
	// failed holds the new tasks that failed, at most one of each slot.
	failed []*store.Task
	// monitorUntil is the end of the monitoring period of the last new task.
	monitorUntil time.Time
}

// reconcileUpdate moves the slots to the current version of the template, a few at a time.
func (c *cycle) reconcileUpdate(slots []*slot, d *decision) {
	if c.isNewUpdate() && slices.ContainsFunc(slots, c.outdated) {
		c.startUpdate(d)
	}
	status := c.updateStatus(d)
	if status == nil || !inProgress(status.State) {
		return
	}
	r := c.surveySlots(slots, status, d)
	waiting := r.updating > 0 || slices.ContainsFunc(slots, c.outdated)
	monitoring := r.monitorUntil.After(c.now)
	switch {
	case c.tooManyFailures(r):
		c.handleFailure(r, d)
	case len(r.outdated) > 0:
		c.updateMore(r, d)
	case waiting:
	case monitoring:
		d.wake(r.monitorUntil)
	default:
		c.completeUpdate(d)
	}
}

// outdated reports whether the slot has a task of another version that can be replaced
// now. It cannot be replaced on a node that takes no new tasks, because stopping it would
// leave the slot empty, or if the restart policy allows no further attempt.
func (c *cycle) outdated(s *slot) bool {
	if s.node != "" && !placement.Open(c.nodes[s.node]) {
		return false
	}
	old := slices.ContainsFunc(s.wanted, func(t *store.Task) bool { return !c.hasNewVersion(t) })
	return old && !c.retriesExhausted(s)
}

func (c *cycle) hasNewVersion(t *store.Task) bool { return t.SpecVersion == c.service.SpecVersion }

func (c *cycle) retriesExhausted(s *slot) bool {
	last := s.newest()
	return c.hasNewVersion(last) && !tasklife.Wanted(last) && !c.mayRestart(last)
}

// surveySlots determines the progress of the update. It also stops old tasks whose
// successors run.
func (c *cycle) surveySlots(slots []*slot, status *swarm.UpdateStatus, d *decision) rollout {
	r := rollout{config: updateConfig(c.service, status.State), total: len(slots)}
	if status.StartedAt != nil {
		r.started = *status.StartedAt
	}
	for _, s := range slots {
		failed := slices.IndexFunc(s.tasks, func(t *store.Task) bool { return c.createdByUpdate(t, r) && tasklife.Failed(t) })
		if failed >= 0 {
			r.failed = append(r.failed, s.tasks[failed])
		}
		i := slices.IndexFunc(s.wanted, c.hasNewVersion)
		switch {
		case i >= 0:
			// A slot whose failure was tolerated does not delay the others.
			if c.updating(s, s.wanted[i], &r, d) && failed < 0 {
				r.updating++
			}
		case c.outdated(s):
			r.outdated = append(r.outdated, s)
		}
	}
	return r
}

func (c *cycle) createdByUpdate(t *store.Task, r rollout) bool {
	return c.hasNewVersion(t) && !t.CreatedAt.Before(r.started)
}

// updating reports whether the update of a slot with the new task t is still in progress.
// It stops the old tasks of the slot when they are no longer needed.
func (c *cycle) updating(s *slot, t *store.Task, r *rollout, d *decision) bool {
	ready := t.Status.State == swarm.TaskStateRunning && c.servedEverywhere(t, d)
	var stop step
	if ready || r.config.Order != swarm.UpdateOrderStartFirst {
		stop = c.stopOldTasks(s)
	} else {
		stop = c.fallBackToStopFirst(s, t, d)
	}
	if len(stop.update) > 0 {
		d.steps = append(d.steps, stop)
		return true
	}
	if !c.createdByUpdate(t, *r) {
		return false
	}
	if !ready {
		return true
	}
	if r.config.FailureAction != swarm.UpdateFailureActionContinue {
		r.monitorUntil = latest(r.monitorUntil, t.UpdatedAt.Add(r.config.Monitor))
	}
	delayEnd := t.UpdatedAt.Add(r.config.Delay)
	if !delayEnd.After(c.now) {
		return false
	}
	d.wake(delayEnd)
	return true
}

// servedEverywhere reports whether clients on every node reach a running task. After
// servingTimeout it returns true anyway.
func (c *cycle) servedEverywhere(t *store.Task, d *decision) bool {
	end := t.UpdatedAt.Add(servingTimeout)
	if c.serving == nil || !end.After(c.now) || c.serving(t) {
		return true
	}
	d.wake(control.Earlier(end, c.now.Add(servingPoll)))
	return false
}

// stopOldTasks returns the step that shuts down the slot's tasks of other versions.
func (c *cycle) stopOldTasks(s *slot) (st step) {
	for _, old := range s.wanted {
		if !c.hasNewVersion(old) {
			st.update = append(st.update, withDesiredState(old, swarm.TaskStateShutdown))
		}
	}
	return st
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// updateMore begins to update as many further slots as the parallelism allows.
func (c *cycle) updateMore(r rollout, d *decision) {
	free := control.MaxBatch
	if r.config.Parallelism > 0 {
		free = min(free, count(r.config.Parallelism)-r.updating)
	}
	// Replace tasks that do not run first, because that interrupts nothing.
	slices.SortStableFunc(r.outdated, func(a, b *slot) int {
		if a.running == b.running {
			return 0
		}
		if b.running {
			return -1
		}
		return 1
	})
	for _, s := range r.outdated[:max(0, min(free, len(r.outdated)))] {
		d.steps = append(d.steps, c.updateSlot(s, r.config.Order))
	}
}

// updateSlot returns the step that creates the new task of a slot and, with stop-first,
// stops the old ones.
func (c *cycle) updateSlot(s *slot, order swarm.UpdateOrder) step {
	st := step{create: c.newTask(s)}
	if order == swarm.UpdateOrderStartFirst {
		if last := s.newest(); c.hasNewVersion(last) && c.restartDelay(last) > 0 {
			c.countRestart(st.create, last) // the previous attempt failed
			st.create.DesiredState = swarm.TaskStateReady
		}
		return st
	}
	for _, old := range s.wanted {
		st.update = append(st.update, withDesiredState(old, swarm.TaskStateShutdown))
	}
	if slices.ContainsFunc(s.tasks, c.mayStillRun) {
		st.create.DesiredState = swarm.TaskStateReady
	}
	return st
}
