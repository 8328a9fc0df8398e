package services

import (
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Updates and moves replace a running task by a handover. The successor begins in the desired state ready, so its node pulls the image and
// creates the container while the old task serves. If that fails, the old task is untouched.
//
//	the successor    both may run at once                   they may not
//	has no node      let it take the place of the old task  it may do so from the beginning
//	has a node       start it                               wait
//	is prepared                                             stop the old task; promote.go then starts the successor
//	runs             stop the old task
//
// A successor that needs the addresses of the old task is a standby. When it is prepared, a task for the same node replaces both.

const (
	// noRoom is the suffix of the update status if new tasks cannot be started first.
	noRoom = " (stop-first: no node has room for the old and the new task of a slot at once)"

	// servingTimeout is how long a handover waits for nodes that do not know the endpoint
	// of a new task yet, and servingPoll how often it checks.
	servingTimeout = 2 * time.Second
	servingPoll    = 50 * time.Millisecond
)

// handsOver reports whether running tasks are replaced by a handover. A leader of an earlier version would start a successor at once.
func (c *cycle) handsOver() bool { return c.standbys || c.startsFirst() }

// newSuccessor returns a task that will replace the slot's incumbent.
func (c *cycle) newSuccessor(s *slot) *store.Task {
	t := c.newTask(s)
	last := s.newest()
	if s.moving { // failed attempts to move a healthy task use up none of its restarts
		last = s.incumbent
	}
	c.countRestart(t, last)
	t.DesiredState, t.Replaces = swarm.TaskStateReady, s.incumbent.ID
	t.InPlace, t.Standby = !s.moving && !c.startsFirst(), c.stableIP()
	return t
}

// superfluous reports whether t is a successor that does not run yet, and whose reason is gone: its update was replaced, rolled back or
// paused, or the incumbent can stay on its node.
func (c *cycle) superfluous(s *slot, t *store.Task) bool {
	if s.incumbent == nil || !starting(t) {
		return false
	}
	return !c.isCurrent(t) || !s.moving && (c.isCurrent(s.incumbent) || c.paused() && t.DesiredState == swarm.TaskStateReady)
}

// handOver returns the next step from the slot's incumbent to its successor t. The step is empty if they wait.
func (c *cycle) handOver(s *slot, t *store.Task, d *decision) step {
	switch due := c.delayEnd(s, t); {
	case tasklife.Ended(t):
		d.wake(c.startAt(s, t)) // it keeps the slot until then
	case t.Status.State == swarm.TaskStateRunning:
		if c.servedEverywhere(t, d) {
			return c.stopIncumbent(s, t)
		}
	case !tasklife.Placed(t):
		return c.makeRoom(s, t)
	case t.DesiredState == swarm.TaskStateReady && c.data.bars(t, d):
	case due.After(c.now):
		d.wake(due)
	case c.overlaps(s, t):
		if t.DesiredState == swarm.TaskStateReady {
			return step{update: []*store.Task{withDesiredState(t, swarm.TaskStateRunning)}}
		}
	case c.prepared(t):
		if status := c.updateStatus(d); c.startsFirst() && status != nil && inProgress(status.State) && !strings.HasSuffix(status.Message, noRoom) {
			c.setStatus(d, status.State, status.Message+noRoom, nil)
		}
		return c.stopIncumbent(s, t)
	}
	return step{}
}

// makeRoom returns the step for a successor that gets no addresses or no node while the incumbent runs.
func (c *cycle) makeRoom(s *slot, t *store.Task) step {
	next := *t
	switch {
	case !stuck(t):
		return step{}
	case s.moving && !s.withData && !c.startsFirst(): // the node has to be emptied all the same
		return c.stopIncumbent(s, t)
	case !unschedulable(t) && !tasklife.In(t, tasklife.Standby) && !c.startsFirst():
		next.Standby = true
	case unschedulable(t) && !t.InPlace && !c.anyStopping(): // tasks that are stopping may free enough
		next.Replaces, next.InPlace = s.incumbent.ID, true
	default:
		return step{}
	}
	return step{update: []*store.Task{&next}}
}

// stopIncumbent returns the step that ends a handover to t.
func (c *cycle) stopIncumbent(s *slot, t *store.Task) step {
	st := step{update: []*store.Task{c.shutDown(s.incumbent)}}
	if tasklife.In(t, tasklife.Standby) {
		st.update, st.create = append(st.update, withDesiredState(t, swarm.TaskStateRemove)), c.newSuccessor(s)
		st.create.Standby, st.create.PreparedOn = false, t.NodeID
	}
	return st
}

// overlaps reports whether the successor t starts while the incumbent runs.
func (c *cycle) overlaps(s *slot, t *store.Task) bool {
	if tasklife.In(t, tasklife.Standby) || t.InPlace && t.NodeID == s.incumbent.NodeID {
		return false
	}
	// A successor that has crashed may need something that the incumbent holds, such as a lock.
	crashed := slices.ContainsFunc(s.tasks, func(o *store.Task) bool {
		return o.Replaces == s.incumbent.ID && tasklife.Started(o) && tasklife.Ended(o)
	})
	return c.startsFirst() || s.moving && c.interchangeable() && !crashed
}

// prepared reports whether the node of a successor has done all that it can before the incumbent stops. Earlier versions of meshd
// cannot prepare every task at that time.
func (c *cycle) prepared(t *store.Task) bool {
	return !tasklife.Before(t.Status.State, swarm.TaskStateReady) || c.nodes[t.NodeID].Capability() < store.LevelKinds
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

// needsStopFirst reports whether the node of a task does not start it, because its predecessor writes to the same data.
func needsStopFirst(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateReady && t.Status.Message == tasklife.NeedsStopFirst
}

// waitsForDataOf reports whether t starts only after its predecessor old was stopped.
func waitsForDataOf(t, old *store.Task) bool { return needsStopFirst(t) && t.NodeID == old.NodeID }
