package services

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Updates and moves replace a running task by a handover. The successor begins in the desired state ready, so its node pulls the image and
// creates the container while the old task serves. If that fails, the old task is untouched.
//
//	the successor    both may run at once                   they may not
//	has no node      let it take the place of the old task  it may do so from the beginning
//	has a node       start it                               wait
//	is prepared                                             stop the old task; the launcher then starts the successor
//	runs             stop the old task
//
// A successor that needs the addresses of the old task is a standby. When it is prepared, a task for the same node replaces both.

// noRoom is the suffix of the update status if new tasks cannot be started first.
const noRoom = " (stop-first: no node has room for the old and the new task of a slot at once)"

// handovers decides when a successor takes over from a running task.
type handovers struct {
	*cycle
	data     *data
	evictor  *evictor
	launcher *launcher
	// busy holds the nodes with a task whose successor is about to run, and stopping caches anyStopping. Both are nil until needed.
	busy     map[string]bool
	stopping *bool
	// stopped counts the incumbents that this cycle stops.
	stopped int
}

// superfluous reports whether t is a successor that does not run yet, and whose reason is gone: its update was replaced, rolled back or
// paused, or the incumbent can stay on its node.
func (h *handovers) superfluous(s *slot, t *store.Task) bool {
	if s.incumbent == nil || !starting(t) {
		return false
	}
	if p := h.service.Primary; p.Task == s.incumbent.ID && p.Since.After(t.Began()) && !s.moving && t.DesiredState == swarm.TaskStateReady {
		return true // it was promoted meanwhile, so its turn comes last
	}
	if s.moving && h.keepsOld() && t.SpecVersion == s.incumbent.SpecVersion {
		return false
	}
	return !h.isCurrent(t) || !s.moving && (h.isCurrent(s.incumbent) || Paused(h.service) && t.DesiredState == swarm.TaskStateReady)
}

// handOver returns the next step from the slot's incumbent to its successor t. The step is empty if they wait.
func (h *handovers) handOver(s *slot, t *store.Task, d *decision) step {
	switch due := h.launcher.delayEnd(s, t); {
	case h.isOptional(s) && (stuck(t) || tasklife.Failed(t) || tasklife.Unhealthy(t) || t.NodeID == s.incumbent.NodeID):
		return step{update: []*store.Task{staying(s.incumbent)}}
	case tasklife.Ended(t):
		d.wake(h.launcher.startAt(s, t)) // it keeps the slot until then
	case t.Status.State == swarm.TaskStateRunning:
		if h.servedEverywhere(t, d) && !tasklife.Ailing(t) {
			return h.stopIncumbent(s, t, d)
		}
	case !tasklife.Placed(t):
		return h.makeRoom(s, t, d)
	case t.DesiredState == swarm.TaskStateReady && h.data.bars(t, d):
	case due.After(h.now):
		d.wake(due)
	case h.overlaps(s, t):
		if t.DesiredState == swarm.TaskStateReady {
			return step{update: []*store.Task{withDesiredState(t, swarm.TaskStateRunning)}}
		}
	case h.prepared(t):
		w := statusWriter{h.cycle, d}
		meant := h.startsFirst() || h.goesFirst(s, t) && !s.moving
		if status, why := w.current(), w.why(); meant && status != nil && inProgress(status.State) && !why.NoRoom {
			why.NoRoom = true
			w.set(status.State, why, status.Message+noRoom, nil)
		}
		return h.stopIncumbent(s, t, d)
	}
	return step{}
}

// isOptional reports whether the incumbent only moves for a better balance, which is not worth a replica.
func (h *handovers) isOptional(s *slot) bool {
	t := s.incumbent
	return s.moving && t.MovesTo != "" && !t.Displaced && placement.Open(h.nodes[t.NodeID])
}

// staying returns a task whose move is given up.
func staying(t *store.Task) *store.Task {
	next := *t
	next.MovesTo = ""
	return &next
}

// makeRoom returns the step for a successor that gets no addresses or no node while the incumbent runs.
func (h *handovers) makeRoom(s *slot, t *store.Task, d *decision) step {
	next := *t
	switch {
	case !stuck(t):
		return step{}
	case s.moving && !s.withData && (!h.startsFirst() || s.incumbent.Displaced): // the node has to be emptied all the same
		return h.stopIncumbent(s, t, d)
	case !unschedulable(t) && !tasklife.In(t, tasklife.Standby) && !h.startsFirst():
		next.Standby = true
	case unschedulable(t) && !t.InPlace && !h.anyStopping(): // tasks that are stopping may free enough
		next.Replaces, next.InPlace = s.incumbent.ID, true
	default:
		return step{}
	}
	return step{update: []*store.Task{&next}}
}

// stopIncumbent returns the step that ends a handover to t. It is empty while the new version is suspect.
func (h *handovers) stopIncumbent(s *slot, t *store.Task, d *decision) step {
	if !s.moving && (h.heldByVerdict() || h.keepsLastOld(d)) {
		return step{}
	}
	h.stopped++
	st := step{update: []*store.Task{h.evictor.shutDown(s.incumbent)}}
	if tasklife.In(t, tasklife.Standby) {
		st.update, st.create = append(st.update, withDesiredState(t, swarm.TaskStateRemove)), h.launcher.newSuccessor(s)
		st.create.Standby, st.create.PreparedOn = false, t.NodeID
	}
	return st
}

// overlaps reports whether the successor t starts while the incumbent runs.
func (h *handovers) overlaps(s *slot, t *store.Task) bool {
	if tasklife.In(t, tasklife.Standby) || t.InPlace && t.NodeID == s.incumbent.NodeID {
		return false
	}
	// A successor that has crashed may need something that the incumbent holds, such as a lock.
	crashed := slices.ContainsFunc(s.tasks, func(o *store.Task) bool {
		return o.Replaces == s.incumbent.ID && tasklife.Started(o) && tasklife.Ended(o)
	})
	if s.moving {
		return h.startsFirst() || (h.interchangeable() || h.mayOverlap(s.incumbent)) && !crashed
	}
	return h.goesFirst(s, t)
}

// prepared reports whether the node of a successor has done all that it can before the incumbent stops. A removed node does no more.
func (h *handovers) prepared(t *store.Task) bool {
	return prepared(t) || h.nodes[t.NodeID] == nil
}

// needsStopFirst reports whether the node of a task does not start it, because its predecessor writes to the same data.
func needsStopFirst(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateReady && t.Why().Has(reasons.NeedsStopFirst)
}

// waitsForDataOf reports whether t starts only after its predecessor old was stopped.
func waitsForDataOf(t, old *store.Task) bool {
	return needsStopFirst(t) && (t.NodeID == old.NodeID || old.Serves != nil)
}

// interchangeable reports whether the service runs several replicas that have nothing of their own. One more does no harm then, whatever
// its update order.
func (h *handovers) interchangeable() bool {
	spec := h.withKept()
	return Tasks(spec.Mode, 0) > 1 && Exclusive(spec) == "" && len(volumes.Exclusive(spec)) == 0 && !h.stableIP()
}

// takeTurn reports whether a task may begin to move now. With start-first, all may. Otherwise tasks leave a node one at a time, and only
// one of the whole service if it has to stop first.
func (h *handovers) takeTurn(t *store.Task) bool {
	if h.busy == nil {
		h.busy = h.nodesHandingOver()
	}
	if !h.startsFirst() && (h.busy[t.NodeID] || len(h.busy) > 0 && !h.interchangeable()) {
		return false
	}
	h.busy[t.NodeID] = true
	return true
}

// nodesHandingOver returns the nodes of the tasks whose successors are about to run.
func (h *handovers) nodesHandingOver() map[string]bool {
	replaced, nodes := map[string]bool{}, map[string]bool{}
	for _, t := range h.tasks {
		if tasklife.Wanted(t) && starting(t) && !unschedulable(t) {
			replaced[t.Replaces] = true
		}
	}
	for _, t := range h.tasks {
		if replaced[t.ID] {
			nodes[t.NodeID] = true
		}
	}
	return nodes
}

// anyStopping reports whether a task that is no longer wanted may still run.
func (h *handovers) anyStopping() bool {
	if h.stopping == nil {
		h.stopping = new(h.stoppingTask(h.tasks) != nil)
	}
	return *h.stopping
}
