package services

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// slot holds the tasks of one replica, or of one node if the service is global.
type slot struct {
	number int    // replicated services
	node   string // global services
	// tasks holds the current and former tasks, newest first, without those marked for
	// removal.
	tasks []*store.Task
	// wanted holds the tasks that should run. reconcileSlot removes those that must be
	// replaced.
	wanted []*store.Task
	// running is set if a wanted task runs and does not have to be replaced.
	running bool
	// incumbent is the oldest task that runs and may do so until a successor takes over, or nil. moving is set if it has to leave its
	// node; it is not in wanted then. reconcileSlot sets both.
	incumbent *store.Task
	moving    bool
	// withData is set if the incumbent is moving, and its volumes decide when.
	withData bool
	// changing is set if this cycle stops a task that still looks wanted in tasks.
	changing bool
	// stranded is set if the slot has a task on a node that is down, which may continue.
	stranded bool
	// kept is set if that task gets no successor for now.
	kept bool
	// inUse is set if the slot has or just had such a task. It keeps its number, on which the names of its volumes may depend.
	inUse bool
	// busy is 1 if a scale-down knows that its task has clients, and otherwise 0.
	busy int
}

// slots groups the tasks by slot number and node. All slots share three allocations,
// because most reconciliations of a large service find little to change.
func (r *reconciler) slots() []*slot {
	tasks := r.bySlot()
	slab, wanted, out := make([]slot, 0, len(tasks)), make([]*store.Task, 0, len(tasks)), make([]*slot, 0, len(tasks))
	for len(tasks) > 0 {
		number, node, end := tasks[0].Slot, r.nodeOf(tasks[0]), 1
		for end < len(tasks) && tasks[end].Slot == number && r.nodeOf(tasks[end]) == node {
			end++
		}
		first := len(wanted)
		slab = append(slab, slot{number: number, node: node, tasks: slices.Clip(tasks[:end])})
		s := &slab[len(slab)-1]
		for _, t := range s.tasks {
			if tasklife.Wanted(t) {
				wanted = append(wanted, t)
				s.running = s.running || t.Status.State == swarm.TaskStateRunning && !r.evictor.mustReplace(t)
			}
		}
		s.wanted = slices.Clip(wanted[first:])
		out, tasks = append(out, s), tasks[end:]
	}
	return out
}

// nodeOf returns the node that identifies the slot of t, or "" if the slot has a number.
func (r *reconciler) nodeOf(t *store.Task) string {
	if t.Slot == 0 && r.service.Spec.Mode.ReplicatedJob == nil { // Swarm numbers the slots of jobs from 0
		return t.NodeID
	}
	return ""
}

// slotsByNode returns the slots of a global service by node ID, with an empty slot for each
// node that has none.
func (c *cycle) slotsByNode(slots []*slot) map[string]*slot {
	out := make(map[string]*slot, len(c.nodes))
	for _, s := range slots {
		out[s.node] = s
	}
	for id := range c.nodes {
		if out[id] == nil {
			out[id] = &slot{node: id}
		}
	}
	return out
}

func newestFirst(a, b *store.Task) int {
	return cmp.Or(b.Order().Compare(a.Order()), cmp.Compare(b.ID, a.ID))
}

func (s *slot) nodeID() string {
	if len(s.wanted) == 0 {
		return ""
	}
	return s.wanted[0].NodeID
}

// waitsForServer reports whether the slot does not run because another database server has its data directory.
func (s *slot) waitsForServer() bool {
	return !s.running && len(s.wanted) > 0 && s.wanted[0].Why().Has(reasons.SecondServer)
}

// newest returns the most recent task, or nil if there was none.
func (s *slot) newest() *store.Task {
	if len(s.tasks) == 0 {
		return nil
	}
	return s.tasks[0]
}

// olderThan returns the tasks of the slot that were created before t, newest first.
func (s *slot) olderThan(t *store.Task) []*store.Task { return s.tasks[slices.Index(s.tasks, t)+1:] }

// action is what reconcileSlot does with a wanted task:
//
//	task                                                      action
//	starts or runs as it should                               keepTask
//	ended before it was due to start                          keepTask, until that time
//	has started, and its node is down                         strandTask
//	ended, or its node is lost or violates the constraints    stopTask
//	is a standby, and stands by for no task                   stopTask
//	older than another task of the same version               stopTask
//	has data that a newer task on its node waits for          stopTask
//	is a successor that is no longer needed                   withdrawTask
//	runs once, and loses its node before it is told to start  withdrawTask
//	runs, and has to leave its node                           moveTask
//
// An operation on its volumes takes precedence (volumes.go).
type action int

const (
	keepTask action = iota
	stopTask
	withdrawTask
	moveTask
	strandTask
)

// actionFor returns the action for the wanted task t. kept holds the newer tasks of the slot that are kept.
func (r *reconciler) actionFor(t *store.Task, s *slot, kept []*store.Task) action {
	if a := r.data.actionFor(t, s); a != keepTask {
		return a
	}
	sameVersion := func(o *store.Task) bool { return o.SpecVersion == t.SpecVersion && !tasklife.Ended(o) }
	switch {
	case slices.ContainsFunc(kept, func(o *store.Task) bool { return waitsForDataOf(o, t) }):
		return stopTask
	case s.moving && t == s.incumbent:
		return moveTask
	case r.handovers.superfluous(s, t),
		r.startsOnce() && t.DesiredState == swarm.TaskStateReady && !tasklife.Ended(t) && r.evictor.mustReplace(t):
		return withdrawTask
	case !placement.Reached(r.nodes[t.NodeID]) && r.evictor.mayContinue(t) && s.incumbent == nil:
		return strandTask
	case r.evictor.mustReplace(t) && !r.launcher.endedBeforeStart(s, t), tasklife.In(t, tasklife.Standby) && !s.stranded && s.incumbent == nil:
		return stopTask
	case slices.ContainsFunc(kept, sameVersion): // left over from a change of leader
		return stopTask
	}
	return keepTask
}

// reconcileSlot stops the wanted tasks that cannot stay, and advances a handover. If the slot is left empty and fill is set, it creates
// a new task.
func (r *reconciler) reconcileSlot(s *slot, fill bool, d *decision) {
	for _, t := range s.wanted {
		if t.Status.State != swarm.TaskStateRunning || r.data.heldBy(t) != "" {
			continue
		}
		withData := r.evictor.movesWithData(t)
		if moving := withData || r.evictor.moves(t); moving || !r.evictor.mustReplace(t) {
			s.incumbent, s.moving, s.withData = t, moving, withData
		}
	}
	if s.moving && s.incumbent.Displaced {
		d.wake(leavesBy(s.incumbent))
	}
	st := step{update: r.sortOut(s)}
	s.changing = len(st.update) > 0
	switch {
	case len(s.wanted) > 0:
		if t := s.wanted[0]; s.incumbent != nil && t != s.incumbent && (r.isCurrent(t) || !r.isCurrent(s.incumbent)) {
			d.add(r.handovers.handOver(s, t, d))
		}
	case s.withData:
		st.create = r.launcher.successorWithData(s)
	case r.handovers.isOptional(s) && s.newest().Replaces == s.incumbent.ID && s.changing: // its successor has failed
		st.update = append(st.update, staying(s.incumbent))
	case s.moving:
		if r.handovers.takeTurn(s.incumbent) {
			st.create = r.launcher.newSuccessor(s)
		}
	case fill && !s.kept && !r.restarts.finished(s):
		st.create = r.launcher.nextTask(s)
	}
	d.add(st)
}

// sortOut leaves the tasks to keep in s.wanted, and returns those that change.
func (r *reconciler) sortOut(s *slot) (changed []*store.Task) {
	kept := s.wanted[:0] // reuses the memory of s.wanted, which no other slot shares
	for _, t := range s.wanted {
		switch r.actionFor(t, s, kept) {
		case keepTask:
			kept = append(kept, t)
		case stopTask:
			changed = append(changed, r.evictor.shutDown(t))
		case withdrawTask:
			next := r.evictor.shutDown(t)
			if t.DesiredState == swarm.TaskStateReady { // it has no place in the history
				next.DesiredState = swarm.TaskStateRemove
			}
			changed = append(changed, next)
		case moveTask:
		case strandTask:
			changed, s.stranded = append(changed, r.evictor.strand(t)), true
			s.kept = r.evictor.servesOn(t)
		}
	}
	s.wanted = kept
	return changed
}

// starting reports whether a task has not started yet.
func starting(t *store.Task) bool { return tasklife.Before(t.Status.State, swarm.TaskStateRunning) }

// bySlot returns the tasks that are not being removed, sorted by slot and then newest first. Tasks are scattered in memory, so it
// sorts copies of their numbers.
func (r *reconciler) bySlot() []*store.Task {
	type entry struct {
		slot int
		task *store.Task
	}
	entries := make([]entry, 0, len(r.tasks))
	for _, t := range r.tasks {
		if t.DesiredState != swarm.TaskStateRemove {
			entries = append(entries, entry{t.Slot, t})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		if a.slot != b.slot {
			return cmp.Compare(a.slot, b.slot)
		}
		return cmp.Or(cmp.Compare(r.nodeOf(a.task), r.nodeOf(b.task)), newestFirst(a.task, b.task))
	})
	tasks := make([]*store.Task, len(entries))
	for i, e := range entries {
		tasks[i] = e.task
	}
	return tasks
}
