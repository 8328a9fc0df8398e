package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// stopTimeout is how long a new task waits for its predecessor after that one's grace period, in case its engine hangs.
	stopTimeout = time.Minute
	// stopPoll is the time after which a task that writes data says that it waits for its predecessor, and one that
	// wakes stops waiting if it can.
	stopPoll = 2 * time.Second
	// preparePoll is how often a task that runs once is checked until it is prepared. The loop ignores that event (stage).
	preparePoll = 100 * time.Millisecond
)

// launcher creates tasks, and decides when they start.
type launcher struct {
	*cycle
	data     *data
	restarts *restarts
}

// versionFor returns the version of the next task of a slot. A slot that a paused update has not reached keeps its own.
func (l *launcher) versionFor(s *slot) uint64 {
	if !l.keepsOld() {
		return l.service.SpecVersion
	}
	last := l.restarts.lastAttempt(s)
	for _, t := range s.tasks { // a successor may have failed beside it
		if tasklife.Wanted(t) || tasklife.In(t, tasklife.Stranded) {
			last = t
		}
	}
	if last == nil || s.node != "" && !l.allows(last.SpecVersion, l.nodes[s.node]) {
		return l.service.SpecVersion
	}
	return last.SpecVersion
}

func (l *launcher) newTask(s *slot) *store.Task {
	t := &store.Task{SpecVersion: l.versionFor(s), Fenced: fence.Requested(l.service.Spec.Labels)}
	t.ID = store.NewID()
	t.ServiceID = l.service.ID
	t.Slot, t.NodeID, t.Inherits = s.number, s.node, l.inherits(s, t.SpecVersion)
	if last := s.newest(); last != nil {
		t.Failures = l.restarts.failuresBefore(t, last)
		if !last.Order().Before(l.now) {
			t.Follows = last.Order().Add(time.Nanosecond)
		}
	}
	t.DesiredState = l.targetState()
	t.Dormant = l.service.Asleep()
	if t.Dormant || l.startsOnce() { // see sleep.go and hook.go
		t.DesiredState = swarm.TaskStateReady
	}
	if s.stranded && l.stableIP() {
		t.Standby, t.DesiredState = true, swarm.TaskStateReady
	}
	if tasklife.IsJob(l.service.Spec.Mode) {
		t.JobIteration = &swarm.Version{Index: l.iteration()}
	}
	t.Status = swarm.TaskStatus{Timestamp: l.now, State: swarm.TaskStateNew, Message: "created"}
	return t
}

// nextTask returns a new task for the slot. It starts in the desired state ready if it has
// to wait for the restart delay or for a predecessor to stop.
func (l *launcher) nextTask(s *slot) *store.Task {
	t := l.newTask(s)
	last := l.restarts.lastAttempt(s)
	if last == nil {
		return t
	}
	l.restarts.inheritCount(t, last)
	if l.restarts.delay(t, last) > 0 || slices.ContainsFunc(s.tasks, l.mayStillRun) {
		t.DesiredState = swarm.TaskStateReady
	}
	l.data.resume(t, last)
	return t
}

// newSuccessor returns a task that will replace the slot's incumbent.
func (l *launcher) newSuccessor(s *slot) *store.Task {
	t := l.newTask(s)
	last := s.newest()
	if s.moving { // failed attempts to move a healthy task use up none of its restarts
		last = s.incumbent
	}
	l.restarts.inheritCount(t, last)
	t.DesiredState, t.Replaces = swarm.TaskStateReady, s.incumbent.ID
	t.InPlace, t.Standby = !s.moving && !l.goesFirst(s, t), l.stableIP()
	return t
}

// successorWithData returns the task that will replace the incumbent of a slot that moves with its data, or nil if it is too early.
func (l *launcher) successorWithData(s *slot) *store.Task {
	t := l.newSuccessor(s)
	if op := l.data.relocation(s.incumbent); op != nil {
		if !placement.Open(l.nodes[op.To]) {
			return nil
		}
		t.NodeID, t.AheadOf = op.To, op.ID
	}
	return t
}

// promoteReady starts the tasks that have waited long enough in the desired state ready.
func (l *launcher) promoteReady(slots []*slot, d *decision) {
	if l.service.Asleep() {
		return
	}
	for _, s := range slots {
		for _, t := range s.wanted {
			if StartedUnasked(t) { // otherwise its node would not watch it, and a move of its volumes would not stop it
				d.update(toldToStart(t, l.targetState()))
				continue
			}
			if t.DesiredState != swarm.TaskStateReady || tasklife.In(t, tasklife.Standby) || s.incumbent != nil || s.changing || l.data.bars(t, d) {
				continue
			}
			if l.startsOnce() && tasklife.Before(t.Status.State, swarm.TaskStateReady) {
				if tasklife.Placed(t) {
					d.wake(l.now.Add(preparePoll))
				}
				continue
			}
			if at := l.startAt(s, t); at.After(l.now) {
				d.wake(at)
				l.explainWait(s, t, d)
				continue
			}
			d.update(toldToStart(t, l.targetState()))
		}
	}
}

// startAt returns when a task in the desired state ready is started, or checked again: after the restart delay, and after its
// predecessor has stopped. If their data is exclusive, it waits for that without a limit, because they may share a directory across nodes.
func (l *launcher) startAt(s *slot, t *store.Task) time.Time {
	at := l.delayEnd(s, t)
	switch old := l.stoppingTask(s.olderThan(t)); {
	case old == nil:
		return at
	case l.mayOvertake(old): // clients are waiting, and it may ignore its signal
		return latest(at, latest(t.Began(), old.UpdatedAt).Add(stopPoll))
	case len(volumes.Exclusive(l.withKept())) > 0:
		return latest(at, l.now.Add(stopPoll))
	default:
		return latest(at, latest(t.Began(), old.UpdatedAt).Add(l.gracePeriod(old)).Add(stopTimeout))
	}
}

// delayEnd returns when the restart delay of a task has passed.
func (l *launcher) delayEnd(s *slot, t *store.Task) time.Time {
	if older := s.olderThan(t); len(older) > 0 {
		return t.Began().Add(l.restarts.delay(t, older[0]))
	}
	return t.Began()
}

// gracePeriod returns how long a task may take to stop, or zero if its template does not say.
func (l *launcher) gracePeriod(t *store.Task) time.Duration {
	for _, s := range l.specs {
		if spec := s.Template.ContainerSpec; s.Number == t.SpecVersion && spec != nil && spec.StopGracePeriod != nil {
			return *spec.StopGracePeriod
		}
	}
	return 0
}

// explainWait names the predecessor in the status of a task that writes data or wakes. The node replaces the status at the start.
func (l *launcher) explainWait(s *slot, t *store.Task, d *decision) {
	old := l.stoppingTask(s.olderThan(t))
	if old == nil || tasklife.Problem(t) != "" || l.mayOvertake(old) ||
		len(volumes.Writable(&l.withKept().TaskTemplate)) == 0 && !FellAsleep(old) {
		return
	}
	if t.Status.State != swarm.TaskStateReady || l.now.Sub(old.UpdatedAt) < stopPoll {
		d.wake(l.now.Add(stopPoll))
		return
	}
	next := *t
	next.Explain(reasons.AwaitsStop, tasklife.WaitingFor+old.ID+" to stop on node "+l.nodes[old.NodeID].Hostname())
	d.update(&next)
}

// endedBeforeStart reports whether a task ended before it was due to start, for example
// because its image does not exist. It keeps its slot until then. Otherwise tasks would
// follow one another without the delay of the restart policy.
func (l *launcher) endedBeforeStart(s *slot, t *store.Task) bool {
	return t.DesiredState == swarm.TaskStateReady && endedByItself(t) && l.startAt(s, t).After(l.now)
}

// toldToStart returns a prepared task with the desired state in which it does its work.
func toldToStart(t *store.Task, state swarm.TaskState) *store.Task {
	next := withDesiredState(t, state)
	if next.AheadOf = ""; tasklife.Placed(t) && t.Why().Has(reasons.AwaitsVolume) {
		next.Explain(0, "")
	}
	return next
}
