package services

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// step is a set of changes that must be made together.
type step struct {
	update []*store.Task
	create *store.Task
}

// decision holds the changes to make now, and when to reconcile the service again if
// nothing else happens.
type decision struct {
	service *store.Service
	spec    *store.Spec
	steps   []step
	wakeAt  time.Time
	// awaits has the IDs of the services that this one waits for.
	awaits []string
}

func (d *decision) wake(at time.Time) { d.wakeAt = control.Earlier(d.wakeAt, at) }

// add adds a step unless it is empty.
func (d *decision) add(st step) {
	if len(st.update) > 0 || st.create != nil {
		d.steps = append(d.steps, st)
	}
}

// update adds a step that changes tasks together.
func (d *decision) update(tasks ...*store.Task) { d.add(step{update: tasks}) }

// advance moves the desired state of a task forward, unless it is already there.
func (d *decision) advance(t *store.Task, state swarm.TaskState) {
	if tasklife.Before(t.DesiredState, state) {
		d.update(withDesiredState(t, state))
	}
}

// full reports whether the steps fill a batch. Further steps would be discarded, because
// the next decision is made from the state after this batch.
func (d *decision) full() bool { return len(d.steps) >= control.MaxBatch }

// remove marks tasks for removal until the batch is full.
func (d *decision) remove(tasks []*store.Task) {
	for _, t := range tasks {
		if d.full() {
			return
		}
		d.advance(t, swarm.TaskStateRemove)
	}
}

// decide returns the changes that bring a service closer to its spec. It is deterministic
// except for the IDs of new tasks.
func decide(s snapshot) decision {
	var d decision
	if s.service == nil {
		d.remove(s.tasks)
		d.endWaits(s.tasks)
		return d
	}
	r := newReconciler(s)
	if r == nil || choosePrimary(s, &d) { // its changes lead to another decision
		return d
	}
	g := gate{r.cycle, &r.data, &r.evictor, &d}
	g.stopEarlierHooks()
	g.followOneOffs()
	if s.service.Hold != nil {
		g.reconcileHold()
	} else if slots := r.reconcileTasks(&d); !tasklife.IsJob(s.service.Spec.Mode) {
		u := updater{r.cycle, &r.restarts, &r.launcher, &r.evictor, statusWriter{r.cycle, &d}}
		u.reconcileUpdate(slots, &d)
	}
	if len(d.steps) == 0 { // a task may change only once in a batch, and each step leads to another decision
		serveUnhealthy(r.tasks, &d)
		r.restarts.replaceAiling(&d)
	}
	r.evictor.letFinish(&d)
	return d
}

// reconciler keeps the right number of slots, and one working task in each. Each of its parts uses only those before it.
type reconciler struct {
	*cycle
	data      data
	restarts  restarts
	evictor   evictor
	launcher  launcher
	handovers handovers
}

// newReconciler returns nil if the service has no template. The API stores both together.
func newReconciler(snap snapshot) *reconciler {
	c := newCycle(snap)
	if c.template == nil {
		return nil
	}
	r := &reconciler{cycle: c, data: newData(c)}
	r.restarts = restarts{c, &r.data, policyOf(c)}
	r.evictor = evictor{c, &r.data, &r.restarts}
	r.launcher = launcher{c, &r.data, &r.restarts}
	r.handovers = handovers{cycle: c, data: &r.data, evictor: &r.evictor, launcher: &r.launcher}
	return r
}

// reconcileTasks scales the service and replaces the tasks that cannot stay. It returns the slots that remain, or nil for a job.
func (r *reconciler) reconcileTasks(d *decision) []*slot {
	if r.evictor.keepStopped(d) {
		return nil
	}
	slots := r.slots()
	r.evictor.resolveStranded(slots, d)
	switch {
	case r.service.Spec.Mode.Replicated != nil:
		slots = r.reconcileReplicated(removeOtherMode(slots, false, d), d)
	case r.service.Spec.Mode.Global != nil:
		slots = r.reconcileGlobal(removeOtherMode(slots, true, d), func(*slot) bool { return false }, d)
	default:
		j := jobRuns{r.cycle, r, scheduleOf(r.service)}
		j.reconcileJob(slots, d)
		return nil
	}
	r.launcher.promoteReady(slots, d)
	if r.data.staying {
		d.wake(r.now.Add(stayPoll))
	}
	return slots
}

// removeOtherMode removes the slots of the other service mode and returns the rest. The API
// does not allow a change of mode, but tasks that fit neither mode must not be counted.
func removeOtherMode(slots []*slot, global bool, d *decision) []*slot {
	out := make([]*slot, 0, len(slots))
	for _, s := range slots {
		if (s.number == 0) == global {
			out = append(out, s)
			continue
		}
		d.remove(s.tasks)
	}
	return out
}

func withDesiredState(t *store.Task, state swarm.TaskState) *store.Task {
	next := *t
	next.DesiredState = state
	return &next
}
