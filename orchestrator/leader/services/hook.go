package services

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// A hook is a task of its service with a template of its own and without a slot. It is prepared in the desired state ready. Until it is
// told to start, the leader knows that it has not run, and can replace it at once. After that it is never replaced, because a second
// run can damage data, and a failed deploy cannot. The same holds for the tasks of a service that runs once, and of a job
// with the restart condition none.

// hookPatience is how long the node of a hook that may be running can be down before the deploy fails. It also applies to such a job.
const hookPatience = time.Minute

// splitHooks divides the tasks of a service into replicas, hooks and one-off commands.
func splitHooks(tasks []*store.Task) (replicas, hooks, oneOffs []*store.Task) {
	for _, t := range tasks {
		if t.OneOff != nil {
			oneOffs = append(oneOffs, t)
		} else if t.Hook() {
			hooks = append(hooks, t)
		}
	}
	if len(hooks)+len(oneOffs) == 0 {
		return tasks, nil, nil
	}
	return slices.DeleteFunc(slices.Clone(tasks), (*store.Task).Hook), hooks, oneOffs
}

// createHook creates the task of the next step.
func (g gate) createHook(h order.Hook) {
	hold := g.change().Hold
	spec := h.Spec(g.view.Spec(g.id, g.service.SpecVersion), hold.Done+1)
	for _, s := range g.specs {
		spec.Number = max(spec.Number, s.Number+1)
	}
	t := &store.Task{SpecVersion: spec.Number, Fenced: fence.Requested(g.service.Spec.Labels)}
	t.ID, t.ServiceID, t.DesiredState = store.NewID(), g.id, swarm.TaskStateReady
	t.Labels = map[string]string{label.PreStart: strconv.Itoa(hold.Done + 1)}
	t.Status = swarm.TaskStatus{Timestamp: g.now, State: swarm.TaskStateNew, Message: "created"}
	hold.Task, g.d.spec = t.ID, spec
	g.d.add(step{create: t})
}

// followHook starts the task of the current step, and records its result.
func (g gate) followHook(t *store.Task, name string) {
	lost := tasklife.Ended(t) || g.hookLost(t)
	switch {
	case t.Status.State == swarm.TaskStateComplete:
		next := g.change().Hold
		next.Done, next.Task = next.Done+1, ""
	case tasklife.Failed(t), lost && t.DesiredState != swarm.TaskStateReady:
		g.fail(reasons.Update{Task: t.ID}, name+" "+failureOf(t))
	case lost:
		g.change().Hold.Task = ""
	case t.DesiredState == swarm.TaskStateReady && t.Status.State == swarm.TaskStateReady && !g.data.bars(t, g.d):
		g.d.update(toldToStart(t, swarm.TaskStateComplete))
	case tasklife.Placed(t) && !placement.Reached(g.nodes[t.NodeID]):
		g.wait(reasons.Update{Task: t.ID}, order.Waiting+"the node of "+name+" to return (task "+t.ID+")")
	default:
		g.wait(reasons.Update{Task: t.ID}, order.Waiting+name+" (task "+t.ID+")")
	}
}

// failureOf describes a task that has failed or was lost. The text follows the name of a step or a service.
func failureOf(t *store.Task) string {
	if !tasklife.Failed(t) {
		return "lost task " + t.ID + ", and the result is unknown; check it, and deploy again to repeat it"
	}
	return "failed in task " + t.ID + ": " + cmp.Or(tasklife.Problem(t), string(t.Status.State))
}

// hookLost reports whether a hook has to be given up because of its node. One that has started may finish on a node that is drained.
func (g gate) hookLost(t *store.Task) bool {
	n := g.nodes[t.NodeID]
	switch {
	case t.NodeID == "":
		return false
	case g.data.used && g.data.locator.Misplaced(t):
		return true
	case n == nil, t.DesiredState == swarm.TaskStateReady:
		return !placement.Usable(n)
	case placement.Reached(n):
		return false
	}
	end := n.UpdatedAt.Add(hookPatience)
	if end.After(g.now) {
		g.d.wake(end)
	}
	return !end.After(g.now)
}

// stopEarlierHooks stops the hooks whose result no longer counts. The next deploy lets a running one finish, because half a migration is
// worse than a late one. A rollback and a forced update do not.
func (g gate) stopEarlierHooks() {
	hold := g.service.Hold
	for _, t := range g.hooks {
		if !tasklife.Wanted(t) || hold != nil && hold.Task == t.ID {
			continue
		}
		spec := g.view.Spec(g.id, t.SpecVersion)
		forced := spec == nil || spec.Template.ForceUpdate != g.template.ForceUpdate
		if hold == nil || forced || t.DesiredState == swarm.TaskStateReady || g.hookLost(t) {
			g.d.update(g.evictor.shutDown(t))
		}
	}
}

// awaitEarlierHook reports whether a hook other than the current one may still run.
func (g gate) awaitEarlierHook() bool {
	for _, t := range g.hooks {
		if tasklife.Wanted(t) || g.mayStillRun(t) {
			g.wait(reasons.Update{Task: t.ID},
				order.Waiting+"an earlier pre-start step to end (task "+t.ID+`); "service update --force" stops it`)
			return true
		}
	}
	return false
}
