package services

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

const (
	// dependencyPoll is how often a dependency is checked if no event concerns it.
	dependencyPoll = time.Second
	// startTime is how long a task is in the state starting before it counts as started. Nodes report nothing between the call that starts
	// a container and its first successful health check.
	startTime = 5 * time.Second
)

// awaitStack reports whether a part of the stack has not arrived. Clients send services in any order, so a dependency that looks ready
// may be about to change.
func (g gate) awaitStack() bool {
	stack := g.service.Stack()
	incomplete := func(d *store.Deploy) bool { return d.Incomplete && d.CreatedAt.Equal(g.service.Hold.Since) }
	switch {
	case g.view.Deploying(stack):
		g.wait(reasons.Update{}, order.Waiting+"the rest of the stack")
	case len(order.Dependencies(g.service)) > 0 && slices.ContainsFunc(g.view.DeploysOf(stack), incomplete):
		g.fail(reasons.Update{}, "only a part of the stack has arrived; deploy it again")
	default:
		return false
	}
	return true
}

// awaitDependencies reports whether a dependency is not ready. If one has failed, so does the hold.
func (g gate) awaitDependencies() bool {
	if spec := &g.service.Spec; spec.Labels[label.Restarted] == strconv.FormatUint(spec.TaskTemplate.ForceUpdate, 10) {
		return false
	}
	var messages []string
	var first reasons.Update
	for _, dep := range order.Dependencies(g.service) {
		other := dep.Find(g.service, g.view.ServiceByName)
		if other == nil {
			if !dep.Optional {
				first = cmp.Or(first, reasons.Update{Service: dep.Name, Missing: true})
				messages = append(messages, dep.Name+" "+order.Missing)
			}
			continue
		}
		switch ready, failure := g.checkDependency(other, dep); {
		case ready, failure != "" && dep.Optional:
		case failure != "":
			if stack := g.service.Stack(); stack != "" && stack != other.Stack() {
				failure = "has failed" // the details may quote its output
			}
			g.fail(reasons.Update{Service: other.Spec.Name}, "service "+other.Spec.Name+" "+failure)
			return true
		default:
			first = cmp.Or(first, reasons.Update{Service: other.Spec.Name})
			messages, g.d.awaits = append(messages, other.Spec.Name+" to be "+string(dep.Condition)), append(g.d.awaits, other.ID)
		}
	}
	if len(messages) > 0 {
		g.wait(first, order.WaitingForService+messages[0])
		g.d.wake(g.now.Add(dependencyPoll))
	}
	return len(messages) > 0
}

// dependency is a service that another one waits for.
type dependency struct {
	*cycle
	restarts *restarts
	order.Dependency
}

// checkDependency reports whether the current version of s meets the condition, or why it never will.
func (g gate) checkDependency(s *store.Service, dep order.Dependency) (ready bool, failure string) {
	snap := g.snapshot
	snap.id, snap.service, snap.tasks, snap.specs = s.ID, s, g.view.TasksOfService(s.ID), g.view.SpecsOf(s.ID)
	r, status := newReconciler(snap), s.UpdateStatus
	switch {
	case dep.Condition == order.Completed && stopped.Is(&s.Spec):
		return false, "was stopped before its end"
	case Tasks(s.Spec.Mode, 1) == 0:
		return true, ""
	case s.Hold != nil && s.Hold.Failed:
		return false, "has not started its new version"
	case s.Hold != nil, scheduleOf(s) != nil, r == nil:
		return !order.Waits(s), ""
	case s.Why().RolledBack && status.StartedAt != nil && !status.StartedAt.Before(g.service.Hold.Since):
		return false, "was rolled back"
	}
	p := dependency{r.cycle, &r.restarts, dep}
	if ready, failure = p.checkSlots(r.slots(), g.d); !ready && failure == "" && Paused(s) {
		failure = "has paused its update"
	}
	if dep.Condition == order.Healthy && !dep.Optional && primary.Used(s) { // nodes need a moment to learn of a new one
		ready = ready && s.Primary.Task != "" && g.now.Sub(s.Primary.Since) >= dependencyPoll
	}
	return ready, failure
}

// checkSlots is checkDependency for the tasks. As in an update, replicas without a node delay nothing while others run.
func (p dependency) checkSlots(all []*slot, d *decision) (ready bool, failure string) {
	slots, want := p.expectedSlots(all)
	met, unplaced := 0, 0
	for _, s := range slots {
		outdated := slices.ContainsFunc(s.wanted, func(t *store.Task) bool { return !p.isCurrent(t) })
		failed := slices.IndexFunc(s.tasks, func(t *store.Task) bool {
			return p.isCurrent(t) && (tasklife.Failed(t) || tasklife.Unhealthy(t))
		})
		switch {
		case !outdated && slices.ContainsFunc(s.tasks, func(t *store.Task) bool { return p.meets(t, d) }):
			met++
		case p.Condition == order.Started && p.restarts.finished(s) && !p.runsOnce() && !tasklife.Failed(p.restarts.lastAttempt(s)):
			met++ // stopped with its node, for good
		case p.restarts.finished(s) && tasklife.In(s.newest(), tasklife.Stranded) && p.now.Sub(s.newest().UpdatedAt) < hookPatience: // its node may return
		case p.restarts.finished(s):
			failure = failureOf(p.restarts.lastAttempt(s))
		case p.Optional && failed >= 0:
			failure = failureOf(s.tasks[failed])
		case len(s.wanted) == 1 && !outdated && unschedulable(s.wanted[0]) && (p.Condition != order.Completed || p.Optional):
			unplaced++
		}
	}
	return (met > 0 || p.Optional || want == 0 && p.Condition == order.Started) && met+unplaced >= want, failure
}

// expectedSlots returns the slots that count, and how many there should be.
func (p dependency) expectedSlots(all []*slot) (slots []*slot, want int) {
	if m := p.service.Spec.Mode; m.Global == nil && m.GlobalJob == nil {
		return all, Tasks(m, 0)
	}
	for id, s := range p.slotsByNode(all) {
		if n := p.nodes[id]; s.running && p.isCurrent(s.wanted[0]) || placement.Open(n) && p.allows(p.service.SpecVersion, n) {
			slots = append(slots, s)
		}
	}
	return slots, len(slots)
}

// meets reports whether a task meets the condition. A task is in the state running only after its health check has passed.
func (p dependency) meets(t *store.Task, d *decision) bool {
	if !p.isCurrent(t) {
		return false
	}
	switch t.Status.State {
	case swarm.TaskStateComplete:
		return p.Condition != order.Healthy || !p.restarts.mayRestart(t)
	case swarm.TaskStateRunning:
		return p.Condition != order.Completed && tasklife.Wanted(t) && p.servedEverywhere(t, d)
	case swarm.TaskStateStarting:
		return p.Condition == order.Started && tasklife.Wanted(t) && p.now.Sub(t.UpdatedAt) >= startTime
	case swarm.TaskStateFailed:
		return p.Condition == order.Started && !Paused(p.service)
	default:
		return false
	}
}
