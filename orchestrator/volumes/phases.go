package volumes

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// The functions in this file say whether the tasks let an operation enter its next phase. They return what it waits for, as a text
// that follows "waiting for", or "" if it may go on.

// Ready says whether an operation may stop its tasks. It returns an error if the operation has to be given up.
func Ready(v *store.View, op *store.VolumeOp) (waitsFor string, err error) {
	if err := stillPossible(v, op); err != nil {
		return "", err
	}
	for _, t := range affected(v, op) {
		switch s := v.Service(t.ServiceID); {
		case s == nil || !tasklife.Wanted(t) || !mayRun(t) || !placement.Reached(v.Node(t.NodeID)):
		case t.Hook() || Finite(s):
			return taskName(v, t) + " to complete", nil
		case Relocates(op) && t.NodeID == op.From && t.Status.State == swarm.TaskStateRunning && !global(s) && !prepared(v, op, t):
			return taskName(v, t) + " to be prepared on node " + nodeName(v, op.To), nil
		}
	}
	if op.Action == store.MoveVolumes && op.Service != "" {
		for _, other := range v.VolumeOps() {
			if other.ID != op.ID && other.Service == op.Service && (other.Phase == store.OpHolding || other.Phase == store.OpStarting) {
				return "the " + string(other.Action) + " of volume " + other.Volumes[0] + ", which belongs to the same service", nil
			}
		}
	}
	return Restarting(v, op), nil
}

// Restarting says whether a move that nobody has asked for would stop one member of a service while another one is starting.
func Restarting(v *store.View, op *store.VolumeOp) (waitsFor string) {
	if op.Cause != store.ByDrain && op.Cause != store.ByConstraint {
		return ""
	}
	for _, t := range Users(v, op.From, op.Volumes) {
		if t.Status.State != swarm.TaskStateRunning || !follows(v, t) {
			continue
		}
		for _, o := range v.TasksOfService(t.ServiceID) {
			if o.Slot != t.Slot && follows(v, o) && tasklife.Placed(o) && !tasklife.In(o, tasklife.AheadOfData) && o.Status.State != swarm.TaskStateRunning {
				return taskName(v, o) + " to become healthy"
			}
		}
	}
	return ""
}

// affected returns the tasks that use the copies of an operation.
func affected(v *store.View, op *store.VolumeOp) []*store.Task {
	tasks := Users(v, op.From, op.Volumes)
	if op.To != op.From {
		tasks = append(tasks, Users(v, op.To, op.Volumes)...)
	}
	return tasks
}

// mayRun reports whether the node of a task that has not ended may have been told to start it.
func mayRun(t *store.Task) bool {
	return tasklife.Placed(t) && t.DesiredState != swarm.TaskStateReady && !tasklife.In(t, tasklife.AheadOfData)
}

// prepared reports whether the successor of a task is prepared on op.To.
func prepared(v *store.View, op *store.VolumeOp, t *store.Task) bool {
	next := nextTask(v.Service(t.ServiceID), t.Slot)
	for o := range v.EachTaskOfService(t.ServiceID) {
		if o.AheadOf == op.ID && o.Slot == t.Slot && o.SpecVersion == next.SpecVersion && tasklife.Wanted(o) && o.Status.State == swarm.TaskStateReady {
			return true
		}
	}
	return false
}

// stillPossible returns an error if the services or the nodes have changed so that the tasks cannot follow their volumes.
func stillPossible(v *store.View, op *store.VolumeOp) error {
	if !Relocates(op) {
		return nil
	}
	if err := cmp.Or(CheckTarget(v, op), checkGroup(v, op)); err != nil {
		return err
	}
	n := v.Node(op.To)
	if err := excluded(v, op, n); err != nil {
		return err
	}
	for t := range v.EachTaskOnNode(op.To) {
		noRoom := t.Status.State == swarm.TaskStatePending && tasklife.Wanted(t) && tasklife.Problem(t) != ""
		if t.AheadOf == op.ID && (tasklife.Failed(t) || noRoom) {
			return conflict("%s cannot run on node %s: %s", taskName(v, t), n.Hostname(), t.Status.Err)
		}
	}
	return nil
}

// excluded returns an error if the tasks that follow the volumes of an operation are not allowed on a node.
func excluded(v *store.View, op *store.VolumeOp, n *store.Node) error {
	for _, t := range Followers(v, op) {
		if a := n.Spec.Availability; a == swarm.NodeAvailabilityDrain || a == swarm.NodeAvailabilityPause {
			return conflict("the availability of node %s is %s", n.Hostname(), a)
		}
		if rules, err := placement.RulesOf(&v.Service(t.ServiceID).Active().TaskTemplate); err != nil || !rules.Allow(n) {
			return conflict("the constraints or the platform of %s exclude node %s", taskName(v, t), n.Hostname())
		}
	}
	return nil
}

// Overtaken returns an error if the volumes have to leave op.To again, and no task is starting there. Their next move waits for op to end.
func Overtaken(v *store.View, op *store.VolumeOp) error {
	starting := slices.ContainsFunc(Users(v, op.To, op.Volumes), func(t *store.Task) bool { return t.Status.State != swarm.TaskStateRunning })
	for _, name := range op.Volumes {
		if cause := Leaving(v, v.Volume(name, op.To)); cause != "" && op.From != op.To && !starting {
			return conflict("volume %s has to move on because of a %s", name, cause)
		}
	}
	return nil
}

// checkGroup returns an error if a move would separate volumes that belong together.
func checkGroup(v *store.View, op *store.VolumeOp) error {
	if op.Action != store.MoveVolumes {
		return nil
	}
	if err := CheckSource(v, op); err != nil {
		return err
	}
	for _, name := range op.Volumes {
		group, _ := Group(v, v.Volume(name, op.From))
		if i := slices.IndexFunc(group, func(name string) bool { return !slices.Contains(op.Volumes, name) }); i >= 0 {
			return conflict("volume %s now has to move together with volume %s", name, group[i])
		}
	}
	return nil
}

// Stopped says whether no task runs with the volumes of an operation. A restore or an import does not wait for a node that is down, and
// whose copies it makes stale.
func Stopped(v *store.View, op *store.VolumeOp) (waitsFor string) {
	replaces := op.Action == store.RestoreVolumes || op.Action == store.ImportVolumes
	for _, t := range affected(v, op) {
		if givenUp := replaces && t.NodeID != op.To && !placement.Reached(v.Node(t.NodeID)); mayRun(t) && !givenUp {
			return taskName(v, t) + " to stop on node " + nodeName(v, t.NodeID)
		}
	}
	return ""
}

// Healthy says whether the tasks run again after an operation. A task with a health check runs when it has passed it. Jobs and slots that
// are not in use do not count, nor does a service that sleeps through its backup.
func Healthy(v *store.View, op *store.VolumeOp) (waitsFor string) {
	home := cmp.Or(op.To, op.From)
	slots := append(Followers(v, op), Users(v, home, op.Volumes)...)
	for _, id := range []string{op.From, op.To} {
		for t := range v.EachTaskOnNode(id) {
			if t.HeldBy == op.ID {
				slots = append(slots, t)
			}
		}
	}
	for _, t := range slots {
		s := v.Service(t.ServiceID)
		if s == nil || Finite(s) || t.Hook() || global(s) && (t.NodeID != home || !placement.Usable(v.Node(home))) {
			continue
		}
		if last, problem := awaited(v, op, s, t); last != nil && !(s.Asleep() && op.Action == store.BackUpVolumes) {
			return taskName(v, last) + " to become healthy on node " + nodeName(v, home) + problem
		}
	}
	return ""
}

// awaited returns a task in the slot of t that shows that the slot should run but does not, or nil. problem is "" or a last error to append.
func awaited(v *store.View, op *store.VolumeOp, s *store.Service, t *store.Task) (last *store.Task, problem string) {
	tasks := slices.DeleteFunc(v.TasksOfService(s.ID), func(o *store.Task) bool {
		other := global(s) && o.NodeID != t.NodeID || !single(s.Active().Mode) && o.Slot != t.Slot
		return other || o.Hook() || o.DesiredState == swarm.TaskStateRemove
	})
	slices.SortFunc(tasks, func(a, b *store.Task) int { return a.Order().Compare(b.Order()) })
	for _, o := range tasks {
		withData := o.NodeID == cmp.Or(op.To, op.From) || !overlap(Written(v, o), op.Volumes)
		switch {
		case tasklife.Wanted(o) && o.Status.State == swarm.TaskStateRunning && withData:
			return nil, ""
		case tasklife.Wanted(o), o.HeldBy == op.ID, tasklife.Failed(o) && o.UpdatedAt.After(op.CreatedAt):
			if last = o; tasklife.Problem(o) != "" && !tasklife.In(o, tasklife.Held) && (withData || o.NodeID == "") {
				problem = " (" + o.Status.Err + ")"
			}
		}
	}
	return last, problem
}
