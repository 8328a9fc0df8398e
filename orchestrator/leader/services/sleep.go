package services

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Package sleep decides when a service sleeps and wakes. The service and its tasks then change in one transaction. So a late decision
// cannot stop the tasks of a service that has woken, and a client waits for one round of raft.

const (
	// verifyTime is how long the first tasks of a service run beyond the monitoring period. Docker's client watches them for that period.
	verifyTime = 5 * time.Second
	// wakePatience is how long an update waits for the old version to wake.
	wakePatience = 30 * time.Second
)

// resting reports whether the end of a task is outside the restart policy, because it was not meant to run.
func resting(t *store.Task) bool {
	return t.Slept || t.Dormant && t.DesiredState == swarm.TaskStateReady
}

// StartedUnasked reports whether a task runs although it should sleep. That happens if a cluster is restored to a state before a wake.
func StartedUnasked(t *store.Task) bool {
	return t.Dormant && t.DesiredState == swarm.TaskStateReady && tasklife.Started(t) && !tasklife.Ended(t)
}

// reconcilerOf returns a reconciler for use outside the loop, or nil.
func reconcilerOf(v *store.View, s *store.Service) *reconciler {
	snap := snapshot{id: s.ID, service: s, tasks: v.TasksOfService(s.ID), specs: v.SpecsOf(s.ID), view: v, now: time.Now().UTC()}
	snap.nodes = map[string]*store.Node{}
	for _, n := range v.Nodes() {
		snap.nodes[n.ID] = n
	}
	return newReconciler(snap)
}

// RestsAt returns when all replicas of a service will have run for the time idle, and no client waits for a deploy any more. It returns
// zero and the reason while anything else happens to the service, or if its tasks might not come back as they are.
func RestsAt(v *store.View, s *store.Service, idle time.Duration) (at time.Time, _ reasons.Awake) {
	r, status := reconcilerOf(v, s), s.UpdateStatus
	if r == nil || s.Hold != nil || v.Deploying(s.Stack()) || status == nil && s.PreviousSpec != nil || status != nil && status.CompletedAt == nil {
		return time.Time{}, reasons.Awake{Hindrance: reasons.Deploying}
	}
	watched, replicas := updateConfig(s, swarm.UpdateStateUpdating).Monitor+verifyTime, 0
	if status != nil {
		at = status.CompletedAt.Add(watched)
	}
	for t := range v.EachTaskOfService(s.ID) {
		if !tasklife.Wanted(t) && !r.mayStillRun(t) {
			continue
		}
		if t.Why().Has(reasons.StaysAwake) {
			return time.Time{}, reasons.Awake{Hindrance: reasons.HasData, Detail: "an anonymous volume"}
		}
		if !r.steady(t) {
			return time.Time{}, reasons.Awake{Hindrance: reasons.Unsteady}
		}
		if at, replicas = latest(at, t.UpdatedAt.Add(idle)), replicas+1; !t.Dormant {
			at = latest(at, t.UpdatedAt.Add(watched))
		}
	}
	if replicas != Tasks(s.Spec.Mode, 0) {
		return time.Time{}, reasons.Awake{Hindrance: reasons.Unsteady}
	}
	return at, reasons.Awake{}
}

// steady reports whether a task runs the current version undisturbed, on a node that would take its successor.
func (r *reconciler) steady(t *store.Task) bool {
	n := r.nodes[t.NodeID]
	return t.Status.State == swarm.TaskStateRunning && tasklife.Wanted(t) && r.isCurrent(t) && !t.Reloading() &&
		placement.Open(n) && placement.FullDisk(n) == "" && r.allows(t.SpecVersion, n) && !r.evictor.mustReplace(t) && volumes.OpOf(r.view, t) == nil
}

// Sleep stops the tasks of a service for which RestsAt has passed. Their successors take their places, and are only prepared.
func Sleep(tx *store.Tx, s *store.Service) {
	next := *s
	next.Sleep = &store.Sleep{Since: time.Now().UTC(), Stopped: true}
	tx.Update(&next)
	r := reconcilerOf(tx.View, &next)
	for _, slot := range r.slots() {
		for _, t := range slot.wanted {
			old, successor := r.evictor.shutDown(t), r.launcher.newTask(slot)
			old.Slept, successor.Replaces, successor.InPlace, successor.PreparedOn = true, t.ID, true, t.NodeID
			r.restarts.inheritCount(successor, t)
			tx.Update(old)
			tx.Create(successor)
		}
	}
}

// Wake wakes a service if it sleeps or is about to. Those that it depends on wake with it if its tasks were stopped.
func Wake(tx *store.Tx, id, cause string) {
	s := tx.Service(id)
	if s == nil || s.Sleep == nil {
		return
	}
	wake(tx, s, cause)
	for _, other := range Needs(tx.View, s) {
		if s.Asleep() && other.Sleep != nil {
			wake(tx, other, Dependent(s, other))
		}
	}
}

// Needs returns the services that s depends on, also through others.
func Needs(v *store.View, s *store.Service) []*store.Service {
	all := []*store.Service{s}
	for i := 0; i < len(all); i++ {
		for _, dep := range order.Dependencies(all[i]) {
			if other := dep.Find(all[i], v.ServiceByName); other != nil && !slices.Contains(all, other) {
				all = append(all, other)
			}
		}
	}
	return all[1:]
}

// Dependent returns s as the cause for which another service wakes. The users of one stack must not learn the names in another.
func Dependent(s, other *store.Service) string {
	if s.Stack() != other.Stack() {
		return "a service that depends on it"
	}
	return "service " + s.Spec.Name + ", which depends on it"
}

// wake starts the prepared tasks that the loop would start now, and leaves the rest to it.
func wake(tx *store.Tx, s *store.Service, cause string) {
	next := *s
	if next.Sleep = nil; s.Asleep() {
		next.WokenBy = cause
	}
	tx.Update(&next)
	var d decision
	if r := reconcilerOf(tx.View, &next); r != nil && s.Asleep() {
		r.reconcileTasks(&d)
	}
	for _, st := range d.steps {
		if len(st.update) == 1 && st.update[0].DesiredState == swarm.TaskStateRunning && resting(tx.Task(st.update[0].ID)) {
			tx.Update(st.update[0])
		}
	}
}

// awaitsWake reports whether the update of a slot waits for its old task to wake. That task then serves on if the new one is rejected.
func (u *updater) awaitsWake(s *slot, r rollout, d *decision) bool {
	t, end := s.wanted[0], r.started.Add(wakePatience)
	if !t.Dormant || !starting(t) || unschedulable(t) || !end.After(u.now) {
		return false
	}
	d.wake(end)
	return true
}

// mayOvertake reports whether the task of a wake may start while the one that fell asleep has yet to stop. It must need nothing of it.
func (l *launcher) mayOvertake(old *store.Task) bool {
	spec := l.withKept()
	c := cmp.Or(spec.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
	devices := len(old.GenericResources) > 0 || c.Labels[label.Devices] != "" ||
		c.Labels[label.Privileged] != "" && !label.IsOff(c.Labels[label.Privileged])
	return FellAsleep(old) && old.SpecVersion == l.service.SpecVersion && Exclusive(spec) == "" && !l.stableIP() && !devices &&
		len(volumes.Writable(&spec.TaskTemplate)) == 0 && c.Labels[label.ContainerName] == ""
}

// FellAsleep reports whether a task was stopped because nobody used its service.
func FellAsleep(t *store.Task) bool { return t.Slept && t.Labels[label.Stopped] == "" }
