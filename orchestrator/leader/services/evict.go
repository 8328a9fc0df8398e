package services

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// evictor decides which tasks cannot stay on their nodes.
type evictor struct {
	*cycle
	data     *data
	restarts *restarts
}

// mustReplace reports whether a wanted task has to be replaced: it ended, its node is
// unusable or no longer satisfies its constraints, or the scheduler found an emptier node.
func (e *evictor) mustReplace(t *store.Task) bool {
	if tasklife.Ended(t) {
		return true
	}
	if t.NodeID == "" {
		return false
	}
	n := e.nodes[t.NodeID]
	if e.startsOnce() && t.DesiredState == e.targetState() && placement.Reached(n) {
		return false // it may finish there
	}
	if e.data.stays(t) {
		return false
	}
	if !placement.Usable(n) || e.rebalanced(t) {
		return true
	}
	return e.versions[t.SpecVersion] != nil && !e.allows(t.SpecVersion, n)
}

// moves reports whether a running task leaves its node by a handover: the node is drained or shuts down, or the scheduler found an
// emptier one.
func (e *evictor) moves(t *store.Task) bool {
	if t.Displaced && !leavesBy(t).After(e.now) {
		return false
	}
	mustLeave := placement.Draining(e.nodes[t.NodeID]) || e.rebalanced(t)
	return mustLeave && e.service.Spec.Mode.Replicated != nil && !e.runsOnce() && e.restarts.mayRestart(t) && !e.data.stays(t)
}

// leavesBy returns when a displaced task stops even without a successor. That may need the very slot which waits for the room.
func leavesBy(t *store.Task) time.Time { return t.UpdatedAt.Add(30 * time.Second) }

// rebalanced reports whether a task has to move only because the scheduler found an emptier
// node for it.
func (e *evictor) rebalanced(t *store.Task) bool {
	return tasklife.In(t, tasklife.Rebalancing) && placement.Usable(e.nodes[t.NodeID]) && e.restarts.mayRestart(t)
}

// movesWithData reports whether a running task gets a successor because of its volumes.
func (e *evictor) movesWithData(t *store.Task) bool {
	return e.data.relocation(t) != nil || e.data.stays(t) && e.restarts.mayRestart(t) && len(volumes.OwnedBy(e.service, e.template)) > 0
}

// shutDown returns t with the desired state shutdown.
func (e *evictor) shutDown(t *store.Task) *store.Task {
	next := withDesiredState(t, swarm.TaskStateShutdown)
	next.HeldBy, next.Slept = e.data.heldBy(t), resting(t)
	if e.isJobWithoutRetry() && t.DesiredState == swarm.TaskStateComplete && !tasklife.Ended(t) && t.NodeID != "" &&
		!placement.Reached(e.nodes[t.NodeID]) {
		next.Explain(reasons.ResultUnknown, reasons.ResultUnknownText)
	}
	if t.NodeID != "" && e.nodes[t.NodeID] == nil && !tasklife.Ended(t) {
		// A removed node cannot report the end of the task, and the addresses of the task
		// must be released.
		next.Status.State = swarm.TaskStateOrphaned
		next.Status.Timestamp = e.now
		next.Status.Message = "node was removed from the swarm"
	}
	return next
}
