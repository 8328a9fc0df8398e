package services

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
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
	// inUse is set if the slot has or just had such a task. It keeps its number, on which the names of its volumes may depend.
	inUse bool
}

// slots groups the tasks by slot number and node. All slots share three allocations,
// because most reconciliations of a large service find little to change.
func (c *cycle) slots() []*slot {
	tasks := make([]*store.Task, 0, len(c.tasks))
	for _, t := range c.tasks {
		if t.DesiredState != swarm.TaskStateRemove {
			tasks = append(tasks, t)
		}
	}
	slices.SortFunc(tasks, func(a, b *store.Task) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(c.nodeOf(a), c.nodeOf(b)), newestFirst(a, b))
	})
	slab, wanted, out := make([]slot, 0, len(tasks)), make([]*store.Task, 0, len(tasks)), make([]*slot, 0, len(tasks))
	for len(tasks) > 0 {
		number, node, end := tasks[0].Slot, c.nodeOf(tasks[0]), 1
		for end < len(tasks) && tasks[end].Slot == number && c.nodeOf(tasks[end]) == node {
			end++
		}
		first := len(wanted)
		slab = append(slab, slot{number: number, node: node, tasks: slices.Clip(tasks[:end])})
		s := &slab[len(slab)-1]
		for _, t := range s.tasks {
			if tasklife.Wanted(t) {
				wanted = append(wanted, t)
				s.running = s.running || t.Status.State == swarm.TaskStateRunning && !c.mustReplace(t)
			}
		}
		s.wanted = slices.Clip(wanted[first:])
		out, tasks = append(out, s), tasks[end:]
	}
	return out
}

// nodeOf returns the node that identifies the slot of t, or "" if the slot has a number.
func (c *cycle) nodeOf(t *store.Task) string {
	if t.Slot == 0 && !c.numberedFromZero() {
		return t.NodeID
	}
	return ""
}

func newestFirst(a, b *store.Task) int {
	return cmp.Or(b.CreatedAt.Compare(a.CreatedAt), cmp.Compare(b.ID, a.ID))
}

func (s *slot) nodeID() string {
	if len(s.wanted) == 0 {
		return ""
	}
	return s.wanted[0].NodeID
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
func (c *cycle) actionFor(t *store.Task, s *slot, kept []*store.Task) action {
	if a := c.data.actionFor(t, s); a != keepTask {
		return a
	}
	sameVersion := func(o *store.Task) bool { return o.SpecVersion == t.SpecVersion && !tasklife.Ended(o) }
	switch {
	case slices.ContainsFunc(kept, func(o *store.Task) bool { return waitsForDataOf(o, t) }):
		return stopTask
	case s.moving && t == s.incumbent:
		return moveTask
	case c.superfluous(s, t), c.runsOnce() && t.DesiredState == swarm.TaskStateReady && !tasklife.Ended(t) && c.mustReplace(t):
		return withdrawTask
	case !placement.Reached(c.nodes[t.NodeID]) && c.mayContinue(t) && s.incumbent == nil:
		return strandTask
	case c.mustReplace(t) && !c.endedBeforeStart(s, t), tasklife.In(t, tasklife.Standby) && !s.stranded && s.incumbent == nil:
		return stopTask
	case slices.ContainsFunc(kept, sameVersion): // left over from a change of leader
		return stopTask
	}
	return keepTask
}

// reconcileSlot stops the wanted tasks that cannot stay, and advances a handover. If the slot is left empty and fill is set, it creates
// a new task.
func (c *cycle) reconcileSlot(s *slot, fill bool, d *decision) {
	for _, t := range s.wanted {
		if t.Status.State != swarm.TaskStateRunning || c.data.heldBy(t) != "" {
			continue
		}
		withData := c.data.moves(t)
		if moving := withData || c.moves(t); moving || !c.mustReplace(t) {
			s.incumbent, s.moving, s.withData = t, moving, withData
		}
	}
	st := step{update: c.sortOut(s)}
	s.changing = len(st.update) > 0
	switch {
	case len(s.wanted) > 0:
		if t := s.wanted[0]; s.incumbent != nil && t != s.incumbent && (c.isCurrent(t) || !c.isCurrent(s.incumbent)) {
			d.add(c.handOver(s, t, d))
		}
	case s.withData:
		st.create = c.data.successor(s)
	case s.moving:
		if c.takeTurn(s.incumbent) {
			st.create = c.newSuccessor(s)
		}
	case fill && !c.finished(s):
		st.create = c.nextTask(s)
	}
	d.add(st)
}

// sortOut leaves the tasks to keep in s.wanted, and returns those that change.
func (c *cycle) sortOut(s *slot) (changed []*store.Task) {
	kept := s.wanted[:0] // reuses the memory of s.wanted, which no other slot shares
	for _, t := range s.wanted {
		switch c.actionFor(t, s, kept) {
		case keepTask:
			kept = append(kept, t)
		case stopTask:
			changed = append(changed, c.shutDown(t))
		case withdrawTask:
			next := c.shutDown(t)
			if t.DesiredState == swarm.TaskStateReady { // it has no place in the history
				next.DesiredState = swarm.TaskStateRemove
			}
			changed = append(changed, next)
		case moveTask:
		case strandTask:
			changed, s.stranded = append(changed, strand(t)), true
		}
	}
	s.wanted = kept
	return changed
}

// endedBeforeStart reports whether a task ended before it was due to start, for example
// because its image does not exist. It keeps its slot until then. Otherwise tasks would
// follow one another without the delay of the restart policy.
func (c *cycle) endedBeforeStart(s *slot, t *store.Task) bool {
	return t.DesiredState == swarm.TaskStateReady && endedByItself(t) && c.startAt(s, t).After(c.now)
}

// starting reports whether a task has not started yet.
func starting(t *store.Task) bool { return tasklife.Before(t.Status.State, swarm.TaskStateRunning) }

// shutDown returns t with the desired state shutdown.
func (c *cycle) shutDown(t *store.Task) *store.Task {
	next := withDesiredState(t, swarm.TaskStateShutdown)
	next.HeldBy = c.data.heldBy(t)
	if t.NodeID != "" && c.nodes[t.NodeID] == nil && !tasklife.Ended(t) {
		// A removed node cannot report the end of the task, and the addresses of the task
		// must be released.
		next.Status.State = swarm.TaskStateOrphaned
		next.Status.Timestamp = c.now
		next.Status.Message = "node was removed from the swarm"
	}
	return next
}

// mustReplace reports whether a wanted task has to be replaced: it ended, its node is
// unusable or no longer satisfies its constraints, or the scheduler found an emptier node.
func (c *cycle) mustReplace(t *store.Task) bool {
	if tasklife.Ended(t) {
		return true
	}
	if t.NodeID == "" {
		return false
	}
	n := c.nodes[t.NodeID]
	if c.runsOnce() && t.DesiredState == swarm.TaskStateRunning && placement.Reached(n) {
		return false // it may finish there
	}
	if c.data.stays(t) {
		return false
	}
	if !placement.Usable(n) || c.rebalanced(t) {
		return true
	}
	return c.versions[t.SpecVersion] != nil && !c.allows(t.SpecVersion, n)
}

// mayStillRun reports whether a task may be running on a node that will report when it
// ends.
func (c *cycle) mayStillRun(t *store.Task) bool {
	return !tasklife.Ended(t) && tasklife.Placed(t) && placement.Reached(c.nodes[t.NodeID])
}

// nextTask returns a new task for the slot. It starts in the desired state ready if it has
// to wait for the restart delay or for a predecessor to stop.
func (c *cycle) nextTask(s *slot) *store.Task {
	t := c.newTask(s)
	last := c.lastAttempt(s)
	if last == nil {
		return t
	}
	c.countRestart(t, last)
	if c.restartDelay(t, last) > 0 || slices.ContainsFunc(s.tasks, c.mayStillRun) {
		t.DesiredState = swarm.TaskStateReady
	}
	c.data.resume(t, last)
	return t
}

func (c *cycle) newTask(s *slot) *store.Task {
	t := &store.Task{SpecVersion: c.service.SpecVersion, Fenced: fence.Requested(c.service.Spec.Labels)}
	t.ID = store.NewID()
	t.ServiceID = c.service.ID
	t.Slot, t.NodeID = s.number, s.node
	t.DesiredState = c.targetState()
	if c.runsOnce() { // see hook.go
		t.DesiredState = swarm.TaskStateReady
	}
	if s.stranded && c.stableIP() {
		t.Standby, t.DesiredState = true, swarm.TaskStateReady
	}
	if tasklife.IsJob(c.service.Spec.Mode) {
		t.JobIteration = &swarm.Version{Index: c.iteration()}
	}
	t.Status = swarm.TaskStatus{Timestamp: c.now, State: swarm.TaskStateNew, Message: "created"}
	return t
}
