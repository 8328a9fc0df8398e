package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// A node that is down may only be cut off for a moment, and its tasks then still run. So they are not shut down but stranded: their slots
// get successors, while their desired state stays. They get connections only if the node lacks nothing but its meshd and they still serve.
// Then they stay until a successor serves. Whatever happens first decides:
//
//	a successor starts                    the stranded task is shut down
//	the node returns                      the successors are withdrawn, and the task continues
//	the node is drained or removed        the stranded task is shut down
//	a job without retries waits too long  the stranded task is shut down, and its result is unknown
//
// A task that would lose its neighbours on a node without meshd gets no successor (package absence).
//
// A successor that inherits the addresses of its slot (label.StableIP) would take them from the stranded task before it has a node. So the
// slot first gets a standby task without addresses, which never starts. If the scheduler finds a node for it, both are replaced.

// returnTime is how long a task stays stranded after its node has returned. A node that lost power reports its dead containers meanwhile,
// which then neither get connections nor count as failures.
const returnTime = time.Second

// keptPoll is how often a task on a node without meshd is checked. Every task that still serves stays that long at first, because
// the nodes of its neighbours may be marked as down a moment later.
const keptPoll = 3 * time.Second

// mayContinue reports whether a task has started, and nothing but the loss of its node is a reason to end it.
func (e *evictor) mayContinue(t *store.Task) bool {
	n := e.nodes[t.NodeID]
	if n == nil || n.Stopping || n.Spec.Availability == swarm.NodeAvailabilityDrain {
		return false
	}
	if e.data.heldBy(t) != "" {
		return false
	}
	// The node may have started a task without having reported that.
	started := tasklife.Started(t) || e.isJobWithoutRetry() && t.DesiredState == swarm.TaskStateComplete
	return started && !tasklife.Ended(t) && !tasklife.In(t, tasklife.Rebalancing) &&
		e.allows(t.SpecVersion, n) && (e.isCurrent(t) || !tasklife.IsJob(e.service.Spec.Mode))
}

func (e *evictor) strand(t *store.Task) *store.Task {
	next := *t
	next.Stranded, next.Reachable, next.Returned = true, e.isReachable(t), time.Time{}
	return &next
}

// serves reports whether a task on a node that is down still serves. A fenced one ends with its lease.
func (e *evictor) serves(t *store.Task) bool {
	return e.nodes[t.NodeID].LacksOnlyDaemon() && tasklife.Serves(t) && !t.Fenced && (e.failed == nil || !e.failed(t))
}

// isReachable reports whether such a task is to get traffic.
func (e *evictor) isReachable(t *store.Task) bool {
	return e.serves(t) && (e.service.Spec.Mode.Global == nil || e.isNewlyStranded(t) || !e.survey().Bypasses(t))
}

// isNewlyStranded reports whether a task has had its traffic on a node that is down for less than keptPoll.
func (e *evictor) isNewlyStranded(t *store.Task) bool {
	return !t.Stranded || t.Reachable && e.now.Sub(t.UpdatedAt) < keptPoll
}

func (e *evictor) survey() *absence.Survey {
	if e.absences == nil {
		e.absences = new(absence.Take(e.view))
	}
	return e.absences
}

// servesOn reports whether a task serves on a node without meshd, and no user has asked for another version.
func (e *evictor) servesOn(t *store.Task) bool {
	return e.isReachable(t) && e.mayContinue(t) && (e.isCurrent(t) || e.keepsOld()) && !tasklife.IsJob(e.service.Spec.Mode)
}

func (e *evictor) staysForNeighbours(t *store.Task) bool { return e.servesOn(t) && e.survey().Keeps(t) }

// resolveStranded ends or continues the stranded tasks of the slots.
func (e *evictor) resolveStranded(slots []*slot, d *decision) {
	for _, s := range slots {
		for i, t := range s.tasks {
			if !tasklife.In(t, tasklife.Stranded) {
				continue
			}
			s.inUse = true
			d.update(e.resolve(s, t, s.tasks[:i], d)...)
		}
	}
}

// resolve decides about a stranded task and returns the tasks that change.
func (e *evictor) resolve(s *slot, t *store.Task, newer []*store.Task, d *decision) []*store.Task {
	returned := placement.Reached(e.nodes[t.NodeID])
	switch {
	case e.staysForNeighbours(t) || len(newer) == 0 && e.servesOn(t) && (!t.Reachable || e.isNewlyStranded(t)):
		s.stranded, s.kept = true, true
		d.wake(e.now.Add(keptPoll))
		changed := s.withdraw(newer)
		if tasklife.In(t, tasklife.Returning) || !t.Reachable {
			changed = append(changed, e.strand(t))
		}
		return changed
	case slices.ContainsFunc(newer, func(o *store.Task) bool {
		return e.succeeds(o, t) && tasklife.Before(o.DesiredState, swarm.TaskStateShutdown)
	}):
	case t.Status.State == swarm.TaskStateComplete && (tasklife.IsJob(e.service.Spec.Mode) || e.runsOnce()) && e.isCurrent(t):
		return append(s.withdraw(newer), e.shutDown(t)) // the work is done
	case !e.mayContinue(t):
	case returned && tasklife.In(t, tasklife.Unreachable):
		return append(s.withdraw(newer), e.resume(s, t, d)...)
	case returned: // newer tasks are now those of an update
		return e.resume(s, t, d)
	case e.givesUpJob(t, d):
	case e.isNeededPrimary(t), !slices.ContainsFunc(s.wanted, isPlacedStandby):
		s.stranded = true
		if e.nodes[t.NodeID].LacksOnlyDaemon() {
			d.wake(e.now.Add(keptPoll))
		}
		if tasklife.In(t, tasklife.Returning) || t.Reachable != e.isReachable(t) {
			return []*store.Task{e.strand(t)}
		}
		return nil
	}
	return []*store.Task{e.shutDown(t)}
}

// givesUpJob reports whether a stranded task that gets no successor has waited long enough for its node. If the node lacks only its meshd,
// the task may take any time.
func (e *evictor) givesUpJob(t *store.Task, d *decision) bool {
	if !e.isJobWithoutRetry() || e.nodes[t.NodeID].LacksOnlyDaemon() {
		return false
	}
	end := t.UpdatedAt.Add(hookPatience)
	if end.After(e.now) {
		d.wake(end)
	}
	return !end.After(e.now)
}

func isPlacedStandby(t *store.Task) bool {
	return tasklife.In(t, tasklife.Standby) && tasklife.Placed(t)
}

// succeeds reports whether a newer task has come so far that a stranded one must end. The two never take writes to the same files.
func (e *evictor) succeeds(newer, t *store.Task) bool {
	if !t.Reachable || tasklife.IsJob(e.service.Spec.Mode) || len(volumes.Exclusive(e.withKept())) > 0 {
		return tasklife.Started(newer)
	}
	return tasklife.Serves(newer) && !e.isNeededPrimary(t)
}

// isNeededPrimary reports whether a stranded task is a primary that still serves. Its database elects no other, since it sees no fault.
func (e *evictor) isNeededPrimary(t *store.Task) bool {
	return t.ID == e.service.Primary.Task && e.isReachable(t)
}

// withdraw takes the given tasks out of the slot, and returns those that were wanted with their new desired state.
func (s *slot) withdraw(tasks []*store.Task) (out []*store.Task) {
	s.wanted = slices.DeleteFunc(s.wanted, func(t *store.Task) bool {
		withdrawn := slices.Contains(tasks, t)
		if withdrawn {
			out = append(out, withDesiredState(t, swarm.TaskStateRemove))
		}
		return withdrawn
	})
	return out
}

// resume gives a task on a node that has returned its place in the slot back. It returns the task if it changes.
func (e *evictor) resume(s *slot, t *store.Task, d *decision) []*store.Task {
	s.wanted = slices.SortedFunc(slices.Values(slices.Concat(s.wanted, []*store.Task{t})), newestFirst)
	s.running = s.running || t.Status.State == swarm.TaskStateRunning
	next := *t
	switch end := t.Returned.Add(returnTime); {
	case tasklife.In(t, tasklife.Unreachable):
		next.Returned = e.now
		d.wake(e.now.Add(returnTime))
	case end.After(e.now):
		d.wake(end)
		return nil
	default:
		next.Stranded, next.Reachable, next.Returned = false, false, time.Time{}
	}
	return []*store.Task{&next}
}
