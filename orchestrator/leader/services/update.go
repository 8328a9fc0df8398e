package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// During an update, a slot is in one of these states:
//
//	new task     old task  state     next step
//	none         wanted    outdated  create the new task
//	none         wanted    skipped   none: its node takes no new tasks
//	ended        wanted    given up  none: the new task was rejected or used up its restarts; the update pauses at its end
//	any          wanted    updating  the handover (handover.go)
//	has no node  none      unplaced  none: the slot does not delay the others
//	not running  none      updating  wait, unless a new task failed in the slot before
//	running      none      updating  wait for the update delay
//	running      none      updated   none, the delay has passed
//
// Restarts and scale-ups create tasks of the new version, too. Such slots are updated. That does not hold for restarts while
// the update is paused; see versionFor.

// rollout is the progress of a rolling update.
type rollout struct {
	config   swarm.UpdateConfig
	rollback bool
	total    int
	started  time.Time
	outdated []*slot
	unplaced []*slot
	updating int
	// waiting is set if a slot has an old task that will be replaced.
	waiting bool
	// givenUp is the last attempt in a slot that keeps its old task, or nil.
	givenUp *store.Task
	// failed holds the new tasks that failed, at most one of each slot.
	failed []*store.Task
	// monitorUntil is the end of the monitoring period of the last new task.
	monitorUntil time.Time
}

// updater runs the rolling updates and rollbacks of a service that is not a job.
type updater struct {
	*cycle
	restarts *restarts
	launcher *launcher
	evictor  *evictor
	status   statusWriter
}

// reconcileUpdate moves the slots to the current version of the template, a few at a time.
func (u *updater) reconcileUpdate(slots []*slot, d *decision) {
	changes := func(s *slot) bool { return u.outdated(s) || u.movesToNewVersion(s) || s.reloading() }
	if u.status.isNewUpdate() && (u.hasNewCheck() || slices.ContainsFunc(slots, changes)) {
		u.status.startUpdate()
	}
	status := u.status.current()
	if status == nil {
		u.completeChange(slots, d)
	} else if status.State == swarm.UpdateStatePaused {
		u.status.undo()
		return
	}
	if status == nil || !inProgress(status.State) || u.followVerdict(slots, d) {
		return
	}
	switch r := u.surveySlots(slots, status, d); {
	case r.tooManyFailures():
		u.status.handleFailure(r.failed[0], r.config.FailureAction)
	case u.mayBeBroken(), len(r.outdated) > 0 && u.heldByVerdict():
	case len(r.outdated) > 0:
		u.updateMore(u.primaryLast(r, slots, d), d)
	case r.waiting, r.updating > 0, !u.completeWithout(len(r.unplaced), slots):
	case r.givenUp != nil:
		u.status.handleFailure(r.givenUp, swarm.UpdateFailureActionPause)
	case u.awaitsPrimary(r, d):
	case r.monitorUntil.After(u.now):
		d.wake(r.monitorUntil)
	default:
		for _, s := range r.unplaced {
			if u.movesToNewVersion(s) { // the old version must not outlast the update on a drained node
				d.update(u.evictor.shutDown(s.incumbent))
			}
		}
		u.status.completeUpdate(len(r.unplaced))
	}
}

// outdated reports whether the slot has a task of another version that can be replaced
// now. It cannot be replaced on a node that takes no new tasks, because stopping it would
// leave the slot empty, or if the restart policy allows no further attempt.
func (u *updater) outdated(s *slot) bool {
	if s.node != "" && !placement.Open(u.nodes[s.node]) {
		return false
	}
	old := slices.ContainsFunc(s.wanted, func(t *store.Task) bool { return !u.isCurrent(t) })
	return old && !u.retriesExhausted(s)
}

// movesToNewVersion reports whether a task of another version leaves its node, which also updates the slot.
func (u *updater) movesToNewVersion(s *slot) bool { return s.moving && !u.isCurrent(s.incumbent) }

// retriesExhausted reports whether the latest update has tried the new version in a slot as often as it may. A task that
// cannot be prepared is not tried again, so that an update that tolerates failures ends, too.
func (u *updater) retriesExhausted(s *slot) bool {
	last, status := s.newest(), u.service.UpdateStatus
	tried := status != nil && status.StartedAt != nil && u.isCurrent(last) && !last.Began().Before(*status.StartedAt)
	final := last.Status.State == swarm.TaskStateRejected || endedByItself(last) && !u.restarts.mayRestart(last)
	return tried && final && !slices.Contains(s.wanted, last)
}

// surveySlots determines the progress of the update.
func (u *updater) surveySlots(slots []*slot, status *swarm.UpdateStatus, d *decision) rollout {
	r := rollout{config: updateConfig(u.service, status.State), rollback: status.State == swarm.UpdateStateRollbackStarted, total: len(slots)}
	r.config.Monitor = u.trialTime(r.config.Monitor)
	if status.StartedAt != nil {
		r.started = *status.StartedAt
	}
	for _, s := range slots {
		failed := slices.IndexFunc(s.tasks, func(t *store.Task) bool { return u.partOf(t, r) && failsUpdate(t, r.config) })
		if failed >= 0 {
			r.failed = append(r.failed, s.tasks[failed])
		}
		i, outdated := slices.IndexFunc(s.wanted, u.isCurrent), u.outdated(s)
		switch {
		case i >= 0 && unschedulable(s.wanted[i]) && len(s.wanted) == 1 && !s.withData:
			r.unplaced = append(r.unplaced, s)
			continue
		case i >= 0:
			// A slot whose failure was tolerated does not delay the others, unless the new task takes over from one that runs.
			if t := s.wanted[i]; u.updating(s, t, &r, d) && (failed < 0 || t.InPlace) {
				r.updating++
			}
		case outdated:
			r.outdated = append(r.outdated, s)
		case len(s.wanted) > 0 && u.retriesExhausted(s):
			r.givenUp = s.newest()
		}
		r.waiting = r.waiting || outdated || u.movesToNewVersion(s) || s.withData && !u.allows(u.service.SpecVersion, u.nodes[s.incumbent.NodeID])
	}
	return r
}

// partOf reports whether a task is a new one of an update. If a client repeats an update, those of the first attempt that did not run yet count, too.
func (u *updater) partOf(t *store.Task, r rollout) bool {
	inherited := !r.rollback && (starting(t) || t.Status.Timestamp.After(r.started))
	return u.isCurrent(t) && (inherited || reloadedIn(t, r) || !t.Began().Before(r.started))
}

// updating reports whether the update of a slot with the new task t is still in progress.
// It stops the old tasks of the slot that no handover stops.
func (u *updater) updating(s *slot, t *store.Task, r *rollout, d *decision) bool {
	if len(s.wanted) > 1 {
		d.add(u.stopOldTasks(s, s.incumbent))
		return true
	}
	ready := t.Status.State == swarm.TaskStateRunning && !t.Reloading() && u.servedEverywhere(t, d)
	if !u.partOf(t, *r) {
		return false
	}
	if !ready {
		return true
	}
	if r.config.FailureAction != swarm.UpdateFailureActionContinue {
		r.monitorUntil = latest(r.monitorUntil, t.UpdatedAt.Add(r.config.Monitor))
	}
	delayEnd := t.UpdatedAt.Add(r.config.Delay)
	if reloadedIn(t, *r) { // only time shows whether the process survives its new files
		delayEnd = latest(delayEnd, t.UpdatedAt.Add(r.config.Monitor))
	}
	if !delayEnd.After(u.now) {
		return false
	}
	d.wake(delayEnd)
	return true
}

// stopOldTasks returns the step that shuts down the slot's tasks of other versions, except for one. It may be nil.
func (u *updater) stopOldTasks(s *slot, except *store.Task) (st step) {
	for _, old := range s.wanted {
		if !u.isCurrent(old) && old != except {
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
func (u *updater) updateMore(r rollout, d *decision) {
	free := control.MaxBatch
	if r.config.Parallelism > 0 {
		free = min(free, count(r.config.Parallelism)-r.updating)
	}
	for _, s := range u.updateOrder(r)[:max(0, min(free, len(r.outdated)))] {
		if !u.awaitsWake(s, r, d) {
			d.add(u.updateSlot(s))
		}
	}
}

// updateOrder returns the outdated slots. Those whose tasks do not run come first, because that interrupts nothing. Next are those
// on nodes that keep the new image, so that the others get their copies meanwhile. Slots in which the
// new version has failed come later, in turn. The last are on nodes that take no new tasks, because they may have to wait.
func (u *updater) updateOrder(r rollout) []*slot {
	var stopped, quick, untried, tried, blocked []*slot
	holders := u.imageHolders()
	for _, s := range r.outdated {
		switch n := u.nodes[s.nodeID()]; {
		case !s.running:
			stopped = append(stopped, s)
		case !placement.Open(n) || placement.FullDisk(n) != "":
			blocked = append(blocked, s)
		case s.newest().UpdatedAt.After(r.started):
			tried = append(tried, s)
		case slices.Contains(holders, s.nodeID()):
			quick = append(quick, s)
		default:
			untried = append(untried, s)
		}
	}
	slices.SortStableFunc(tried, func(a, b *slot) int { return a.newest().UpdatedAt.Compare(b.newest().UpdatedAt) })
	return slices.Concat(stopped, quick, untried, tried, blocked)
}

// imageHolders returns the IDs of the nodes that keep the service's image, if no registry has it.
func (u *updater) imageHolders() []string {
	if image := u.view.Image(sources.Parse(sources.ImageOf(&u.service.Spec.TaskTemplate)).Key()); image != nil {
		return image.Holders
	}
	return nil
}

// updateSlot returns the step that creates the new task of a slot, or reloads its task.
func (u *updater) updateSlot(s *slot) step {
	if t := u.reloaded(s); t != nil {
		return step{update: []*store.Task{t}}
	}
	if s.incumbent == nil {
		st := u.stopOldTasks(s, nil)
		st.create = u.launcher.nextTask(s)
		return st
	}
	if s.moving || len(s.wanted) > 1 { // the handover of an earlier update is about to end
		return step{}
	}
	return step{create: u.launcher.newSuccessor(s)}
}

// failsUpdate reports whether a new task counts as a failure. One that has never been healthy does only if the service asks for a rollback.
func failsUpdate(t *store.Task, config swarm.UpdateConfig) bool {
	return tasklife.Failed(t) || tasklife.Ailing(t) || tasklife.Unhealthy(t) && config.FailureAction == swarm.UpdateFailureActionRollback
}
