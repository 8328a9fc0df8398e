package services

import (
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// moves reports whether a running task leaves its node by a handover: the node is drained or shuts down, or the scheduler found an
// emptier one.
func (c *cycle) moves(t *store.Task) bool {
	mustLeave := placement.Draining(c.nodes[t.NodeID]) || c.rebalanced(t)
	return mustLeave && c.service.Spec.Mode.Replicated != nil && !c.runsOnce() && c.mayRestart(t) && c.handsOver() && !c.data.stays(t)
}

// rebalanced reports whether a task has to move only because the scheduler found an emptier
// node for it.
func (c *cycle) rebalanced(t *store.Task) bool {
	return tasklife.In(t, tasklife.Rebalancing) && placement.Usable(c.nodes[t.NodeID]) && c.mayRestart(t)
}

// interchangeable reports whether the service runs several replicas that have nothing of their own. One more does no harm then, whatever
// its update order.
func (c *cycle) interchangeable() bool {
	spec := &c.service.Spec
	return Tasks(spec.Mode, 0) > 1 && Exclusive(spec) == "" && len(volumes.Exclusive(spec)) == 0 && !c.stableIP()
}

// takeTurn reports whether a task may begin to move now. With start-first, all may. Otherwise tasks leave a node one at a time, and only
// one of the whole service if it has to stop first.
func (c *cycle) takeTurn(t *store.Task) bool {
	busy := c.handingOver()
	if !c.startsFirst() && (busy[t.NodeID] || len(busy) > 0 && !c.interchangeable()) {
		return false
	}
	busy[t.NodeID] = true
	return true
}

// nodesHandingOver returns the nodes of the tasks whose successors are about to run.
func (c *cycle) nodesHandingOver() map[string]bool {
	replaced, nodes := map[string]bool{}, map[string]bool{}
	for _, t := range c.tasks {
		if tasklife.Wanted(t) && starting(t) && !unschedulable(t) {
			replaced[t.Replaces] = true
		}
	}
	for _, t := range c.tasks {
		if replaced[t.ID] {
			nodes[t.NodeID] = true
		}
	}
	return nodes
}
