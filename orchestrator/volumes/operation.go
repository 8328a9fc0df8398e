package volumes

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// OpOn returns the operation on a copy that has not ended, or nil if there is none.
func OpOn(v *store.View, name, nodeID string) *store.VolumeOp {
	for _, op := range v.VolumeOpsOn(name) {
		if !op.Ended() && touches(op, nodeID) {
			return op
		}
	}
	return nil
}

func touches(op *store.VolumeOp, nodeID string) bool {
	return nodeID != "" && (op.From == nodeID || op.To == nodeID)
}

// OpOf returns an operation on the volumes of a task that has not ended, or nil if there is none. Of several, it returns the one that
// matters most to the task.
func OpOf(v *store.View, t *store.Task) (found *store.VolumeOp) {
	for _, name := range Mounted(v, t) {
		switch op := OpOn(v, name, t.NodeID); {
		case op == nil:
		case op.Phase == store.OpHolding:
			return op
		case found == nil, Relocates(op):
			found = op
		}
	}
	return found
}

// Relocates reports whether an operation is going to make another node the home of its volumes. op may be nil.
func Relocates(op *store.VolumeOp) bool {
	return op != nil && op.To != "" && op.To != op.From && !op.Ended() && op.Phase != store.OpStarting
}

// arrives reports whether the data of a copy is still on its way to the node.
func arrives(v *store.View, name, nodeID string) bool {
	op := OpOn(v, name, nodeID)
	return Relocates(op) && op.To == nodeID
}

// Conflict returns an error if another operation works on a copy that op needs.
func Conflict(v *store.View, op *store.VolumeOp) error {
	for _, name := range op.Volumes {
		for _, other := range v.VolumeOpsOn(name) {
			sameData := op.From == "" && other.From == "" && op.Service != "" && op.Service == other.Service && owns(v, op.Service, name)
			if other.ID != op.ID && !other.Ended() && (touches(other, op.From) || touches(other, op.To) || sameData) {
				return conflict(`the %s of volume %s has not ended: wait for it with "meshctl volume wait %s", or cancel it`, other.Action, name, other.ID)
			}
		}
	}
	return nil
}

// owns reports whether a volume belongs to a slot of a service, or may do so when the service is deployed.
func owns(v *store.View, service, name string) bool {
	s := v.ServiceByName(service)
	k, isKept := kept.Parse(name)
	return s == nil || SlotVolumes(s, name) != nil || isKept && k.Service == service
}

// Create stores a new operation, unless it is in conflict with another. The transaction must not change its volumes or op.To.
func Create(tx *store.Tx, op *store.VolumeOp) error {
	if err := Conflict(tx.View, op); err != nil {
		return err
	}
	op.Marks = protocol.VolumeIDs{}
	// Two transactions see each other only if they write the same object.
	for _, name := range op.Volumes {
		for _, c := range tx.VolumesNamed(name) {
			if touches(op, c.NodeID) {
				tx.Update(new(*c))
			}
			if c.NodeID == op.From && c.Mark != "" {
				op.Marks[name] = c.Mark
			}
		}
	}
	if n := tx.Node(op.To); n != nil {
		tx.Update(new(*n))
	}
	tx.Create(op)
	return nil
}

// Switch makes the copies on op.To the valid ones, and those on op.From stale. Call it in the transaction that stores store.OpStarting.
func Switch(tx *store.Tx, op *store.VolumeOp) error {
	if op.Action == store.BackUpVolumes {
		return nil
	}
	n := tx.Node(op.To)
	if n == nil {
		return conflict("node %s was removed from the swarm", op.To)
	}
	// A start that was decided before the hold may have been stored after it.
	started := func(t *store.Task) bool { return tasklife.Started(t) || mayRun(t) && tasklife.Wanted(t) }
	if op.Action == store.MoveVolumes && slices.ContainsFunc(Users(tx.View, op.From, op.Volumes), started) {
		return conflict("a task was started on node %s during the last pass", nodeName(tx.View, op.From))
	}
	// After a rollback during the hold, the tasks would be down until all data has moved back.
	if err := excluded(tx.View, op, n); err != nil && op.Action == store.MoveVolumes {
		return err
	}
	for _, name := range op.Volumes {
		from, to := tx.Volume(name, op.From), tx.Volume(name, op.To)
		next := store.Volume{Name: name, NodeID: n.ID, Hostname: n.Hostname(), Services: newOwners(tx.View, op, name), Origin: op.ID}
		switch {
		case op.Action == store.RestoreVolumes:
			next.Origin = op.Backups[name].Lineage
		case op.Action == store.MoveVolumes && from != nil:
			next.Origin, next.Released = from.Lineage(), from.Released
		}
		next.Mark = protocol.VolumeIDOfInstall(op.CreatedAt)
		if to == nil {
			tx.Create(&next)
		} else {
			next.Meta, next.Options, next.Remote, next.Share = to.Meta, to.Options, to.Remote, to.Share
			tx.Update(&next)
		}
		if from != nil && from != to {
			old := *from
			old.Services, old.Stale, old.Released, old.Missing, old.Replaced = nil, true, false, false, false
			tx.Update(&old)
		}
	}
	return nil
}

// Barred returns why a task must not start on its node now, or "" if it may.
func Barred(v *store.View, t *store.Task) (reasons.Task, string) {
	for _, name := range Mounted(v, t) {
		if why, text := barred(v, t, name, t.NodeID, true); text != "" {
			return why, text
		}
	}
	return 0, ""
}

// barred returns why a task must not be prepared or, if starts is set, started with a copy. It returns "" if it may.
func barred(v *store.View, t *store.Task, name, nodeID string, starts bool) (reasons.Task, string) {
	switch op, c := OpOn(v, name, nodeID), v.Volume(name, nodeID); {
	case Relocates(op) && op.To == nodeID, op != nil && op.Phase == store.OpHolding && (starts || Relocates(op)):
		return reasons.AwaitsVolume, Awaiting(v, op, name)
	case c != nil && c.Stale:
		return 0, fmt.Sprintf("the outdated copy of volume %s on node %s has to be removed first", name, c.Hostname)
	case lostTo(v, t, c):
		return 0, Loss(c)
	}
	return 0, ""
}

// Awaiting returns the status of a task that waits for an operation on one of its volumes.
func Awaiting(v *store.View, op *store.VolumeOp, name string) string {
	where := ""
	if Relocates(op) {
		where = " to node " + nodeName(v, op.To)
	}
	return fmt.Sprintf("%s%s: its %s%s is in progress", tasklife.AwaitsVolume, name, op.Action, where)
}

// BarredNodes returns the nodes to which a task must not be assigned because of its volumes, by ID and with the reasons.
func (l Locator) BarredNodes(t *store.Task) (out map[string]string) {
	if op := l.view.VolumeOp(t.AheadOf); Relocates(op) && t.DesiredState == swarm.TaskStateReady {
		return nil
	}
	for _, name := range Mounted(l.view, t) {
		for _, id := range l.unsettledNodes(name) {
			if _, why := barred(l.view, t, name, id, t.DesiredState != swarm.TaskStateReady); why != "" {
				if out == nil {
					out = map[string]string{}
				}
				out[id] = why
			}
		}
	}
	return out
}

// unsettledNodes returns the IDs of the nodes whose copies of a volume are stale, missing or in an operation.
func (l Locator) unsettledNodes(name string) []string {
	ids, known := l.unsettled[name]
	if known {
		return ids
	}
	for _, c := range l.view.VolumesNamed(name) {
		if c.Stale || c.Missing {
			ids = append(ids, c.NodeID)
		}
	}
	for _, op := range l.view.VolumeOpsOn(name) {
		if Relocates(op) || op.Phase == store.OpHolding {
			ids = append(ids, op.From, op.To)
		}
	}
	l.unsettled[name] = ids
	return ids
}
