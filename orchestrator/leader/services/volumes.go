package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// The phase of an operation on its volumes decides when a task is replaced:
//
//	phase              the task                        its successor
//	none yet, queued   runs, also on a drained node    has no node, and shows why the volumes are still there
//	copying            runs                            is prepared ahead of the data, if that goes to another node
//	holding            is stopped                      is prepared
//	starting                                           starts
//	failed                                             is withdrawn if it was ahead; the next one resumes on the old node

const (
	// stayPoll is how often a task is checked that stays only for its volumes. That depends on other services, on the swarm's labels,
	// and on a node without tasks of the service.
	stayPoll = 5 * time.Second
	// pastOperation stands for the ID of an operation if a task is misplaced although none is running.
	pastOperation = "past"
)

// data answers what the volumes of a service mean for its tasks in a cycle.
type data struct {
	*cycle
	// used is set if a version of the service has volumes.
	used bool
	// staying is set once a task was found that waits for its volumes to move.
	staying bool
	// locator is valid if used is set.
	locator volumes.Locator
}

func newData(c *cycle) data {
	if len(c.service.Data.Kept) == 0 && !slices.ContainsFunc(c.specs, func(s *store.Spec) bool { return volumes.HasAny(&s.Template) }) {
		return data{cycle: c}
	}
	return data{cycle: c, used: true, locator: volumes.NewLocator(c.view)}
}

// stays reports whether a task would have to leave its node, but waits there until its volumes move.
func (x *data) stays(t *store.Task) bool {
	n := x.nodes[t.NodeID]
	stays := x.used && n != nil && (!placement.Usable(n) || !x.allows(t.SpecVersion, n)) && volumes.Stays(x.view, t)
	x.staying = x.staying || stays
	return stays
}

// inSlot reports whether a task of a slot has the data that the service owns.
func (x *data) inSlot(s *slot) bool {
	return x.used && slices.ContainsFunc(s.tasks, func(t *store.Task) bool {
		return (tasklife.Wanted(t) || tasklife.In(t, tasklife.Stranded)) && volumes.HasData(x.view, t)
	})
}

// heldBy returns the ID of the operation for which a task was stopped or has to be, or "".
func (x *data) heldBy(t *store.Task) string {
	if !x.used || tasklife.In(t, tasklife.Held|tasklife.AheadOfData) || !tasklife.Placed(t) || tasklife.Ended(t) {
		return t.HeldBy
	}
	switch op, misplaced := volumes.OpOf(x.view, t), x.locator.Misplaced(t); {
	case op != nil && (misplaced || op.Phase == store.OpHolding && !x.runsOnce()):
		return op.ID
	case misplaced:
		return pastOperation
	}
	return ""
}

// relocation returns the operation that is copying the volumes of a task to a node where its successor may run, or nil.
func (x *data) relocation(t *store.Task) *store.VolumeOp {
	if !x.used || x.service.Spec.Mode.Replicated == nil || x.runsOnce() || !placement.Reached(x.nodes[t.NodeID]) || x.nodes[t.NodeID].Stopping {
		return nil
	}
	op := volumes.OpOf(x.view, t)
	if !volumes.Relocates(op) || op.From != t.NodeID || op.Phase == store.OpQueued {
		return nil
	}
	x.staying = true
	if !x.suits(op.To) {
		return nil
	}
	return op
}

func (x *data) suits(nodeID string) bool {
	n := x.nodes[nodeID]
	return placement.Usable(n) && x.allows(x.service.SpecVersion, n)
}

// actionFor returns the action that the volumes demand for a wanted task. keepTask demands none.
func (x *data) actionFor(t *store.Task, s *slot) action {
	if !x.used {
		return keepTask
	}
	waits, ahead := t.DesiredState == swarm.TaskStateReady, tasklife.In(t, tasklife.AheadOfData)
	switch {
	case ahead && x.stillAhead(t, s):
	case ahead && tasklife.Ended(t), !waits && x.heldBy(t) != "":
		return stopTask
	case tasklife.Ended(t), !waits:
	case ahead, tasklife.Placed(t) && x.locator.Misplaced(t), s.withData && x.relocation(s.incumbent) != nil:
		return withdrawTask
	}
	return keepTask
}

// stillAhead reports whether a task that was created ahead of its data is going to get it, or has it.
func (x *data) stillAhead(t *store.Task, s *slot) bool {
	switch op := x.view.VolumeOp(t.AheadOf); {
	case op == nil, op.Phase == store.OpFailed, !x.suits(t.NodeID):
		return false
	case op.Phase == store.OpCopying, op.Phase == store.OpQueued:
		return s.withData
	case tasklife.In(t, tasklife.Standby):
		return false
	case op.Phase == store.OpHolding:
		return true
	}
	return x.locator.HomeOf(t).Missing(t.NodeID) == nil
}

// resume directs a new task to the data of its predecessor, if an operation has stopped that.
func (x *data) resume(t, last *store.Task) {
	id := x.heldBy(last)
	if id == "" {
		return
	}
	t.DesiredState, t.Replaces, t.InPlace, t.Resumes = swarm.TaskStateReady, last.ID, true, last.NodeID
	switch op := x.view.VolumeOp(id); {
	case op == nil, op.Phase == store.OpFailed, op.To == "", t.NodeID != "":
	case op.Phase != store.OpHolding:
		t.Resumes = op.To
	case volumes.Relocates(op) && x.suits(op.To):
		t.NodeID, t.AheadOf, t.Resumes = op.To, op.ID, ""
	}
}

// resumes reports whether the slot of a global service gets a new task although its node may be paused.
func (x *data) resumes(s *slot) bool {
	return x.used && s.newest() != nil && placement.Usable(x.nodes[s.node]) && x.heldBy(s.newest()) != ""
}

// bars reports whether a task in the desired state ready must not start yet. It shows the reason in the task's status.
func (x *data) bars(t *store.Task, d *decision) bool {
	if !x.used {
		return false
	}
	if tasklife.Ended(t) {
		return false // it only keeps its slot for the restart delay
	}
	reason, why := volumes.Barred(x.view, t)
	if why != "" && why != t.Status.Err && t.Status.State == swarm.TaskStateReady {
		next := *t
		next.Explain(reason, why)
		d.update(&next)
	}
	return why != "" || volumes.Relocates(x.view.VolumeOp(t.AheadOf))
}

// observeVolumes marks the nodes whose tasks a change of a volume or of an operation concerns.
func (l *Loop) observeVolumes(e store.Event) {
	for _, o := range []store.Object{e.Old, e.New} {
		switch o := o.(type) {
		case *store.Volume:
			if l.volumes[o.Name] = true; o.Stale {
				l.nodes[o.NodeID] = true
			}
		case *store.VolumeOp:
			if o.Phase == store.OpHolding || volumes.Relocates(o) {
				l.nodes[o.From], l.nodes[o.To] = true, true
				delete(l.nodes, "")
			}
		}
	}
}

// markMisplaced marks the services whose tasks may have to leave a volume that has changed, or whose owner has.
func (l *Loop) markMisplaced(v *store.View) {
	for name := range l.volumes {
		copies := v.VolumesNamed(name)
		if !slices.ContainsFunc(copies, func(c *store.Volume) bool { return c.Missing || len(c.Services) > 0 && len(copies) > 1 }) {
			continue
		}
		for _, c := range copies {
			for _, t := range volumes.Users(v, c.NodeID, []string{name}) {
				l.dirty[t.ServiceID] = true
			}
		}
	}
	clear(l.volumes)
}
