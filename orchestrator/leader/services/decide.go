package services

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/leader/control"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// snapshot holds everything that the decision about one service depends on.
type snapshot struct {
	id      string
	service *store.Service // nil if it was removed
	tasks   []*store.Task
	specs   []*store.Spec
	nodes   map[string]*store.Node
	// view has the other services, for which a held version may wait.
	view *store.View
	// serving is the result of Config.Serving, or nil.
	serving func(*store.Task) bool
	// maxTasks limits the tasks of the service, whatever its spec asks for. Zero means no
	// limit.
	maxTasks int
	// standbys is set if all managers know standby tasks, and successors that wait for a running task. An earlier version would start them.
	standbys bool
	// renewed is Loop.renewed.
	renewed map[string]time.Time
	// rules keeps parsed rules between cycles. It may be nil.
	rules rulesCache
	now   time.Time
}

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

// full reports whether the steps fill a batch. Further steps would be discarded, because
// the next decision is made from the state after this batch.
func (d *decision) full() bool { return len(d.steps) >= control.MaxBatch }

// remove marks tasks for removal until the batch is full.
func (d *decision) remove(tasks []*store.Task) {
	for _, t := range tasks {
		if d.full() {
			return
		}
		d.steps = append(d.steps, stepTo(swarm.TaskStateRemove, t)...)
	}
}

// decide returns the changes that bring a service closer to its spec. It is deterministic
// except for the IDs of new tasks.
func decide(s snapshot) decision {
	var d decision
	if s.service == nil {
		d.remove(s.tasks)
		return d
	}
	c := newCycle(s)
	if c.template == nil { // the API stores it together with the service
		return d
	}
	g := gate{c, &d}
	g.stopEarlierHooks()
	g.followOneOffs()
	if s.service.Hold != nil {
		g.reconcileHold()
	} else if slots := c.reconcileTasks(&d); !tasklife.IsJob(s.service.Spec.Mode) {
		c.reconcileUpdate(slots, &d)
	}
	return d
}

// reconcileTasks scales the service and replaces the tasks that cannot stay. It returns the slots that remain, or nil for a job.
func (c *cycle) reconcileTasks(d *decision) []*slot {
	slots := c.slots()
	c.resolveStranded(slots, d)
	switch {
	case c.service.Spec.Mode.Replicated != nil:
		slots = c.reconcileReplicated(removeOtherMode(slots, false, d), d)
	case c.service.Spec.Mode.Global != nil:
		slots = c.reconcileGlobal(removeOtherMode(slots, true, d), func(*slot) bool { return false }, d)
	default:
		c.reconcileJob(slots, d)
		return nil
	}
	c.promoteReady(slots, d)
	if c.data.staying {
		d.wake(c.now.Add(stayPoll))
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

// cycle is one reconciliation of a service: the snapshot, and values derived from it once.
type cycle struct {
	snapshot
	plan     *cron.Plan // of a scheduled job, or nil
	template *swarm.TaskSpec
	// hooks and oneOffs hold the tasks of pre-start hooks and of one-off commands. They are not in tasks.
	hooks, oneOffs []*store.Task
	// versions holds the rules of each version of the template, or nil if they cannot be parsed.
	versions map[uint64]*placement.Rules
	// allowCache caches the results of allows, which are the same for all tasks of a version on
	// a node.
	allowCache map[allowKey]bool
	// anyStopping reports whether a task that is no longer wanted may still run.
	anyStopping func() bool
	// handingOver returns the nodes with a task whose successor is about to run. takeTurn adds to the set.
	handingOver func() map[string]bool
	data        data
}

func newCycle(snap snapshot) *cycle {
	c := &cycle{
		snapshot: snap, versions: make(map[uint64]*placement.Rules, len(snap.specs)),
		allowCache: map[allowKey]bool{},
	}
	c.tasks, c.hooks, c.oneOffs = splitHooks(snap.tasks)
	c.data = newData(c)
	c.handingOver = sync.OnceValue(c.nodesHandingOver)
	c.anyStopping = sync.OnceValue(func() bool {
		return slices.ContainsFunc(c.tasks, func(t *store.Task) bool { return !tasklife.Wanted(t) && c.mayStillRun(t) })
	})
	if tasklife.IsJob(snap.service.Spec.Mode) {
		// The API rejects invalid labels. A job whose schedule cannot be parsed never
		// starts.
		c.plan, _ = cron.Of(snap.service.Spec.Labels)
	}
	for _, s := range snap.specs {
		c.versions[s.Number] = snap.rules.of(s)
		if s.Number == snap.service.SpecVersion {
			c.template = &s.Template
		}
	}
	return c
}

// reconcileReplicated scales the service to the requested number of slots and returns the
// slots that remain.
func (c *cycle) reconcileReplicated(slots []*slot, d *decision) []*slot {
	want := Tasks(c.service.Spec.Mode, 0)
	kept := make([]*slot, 0, len(slots))
	for _, s := range slots {
		if len(s.wanted) > 0 || s.inUse || c.finished(s) {
			kept = append(kept, s)
		}
	}
	kept, surplus := c.scaleDown(kept, want)
	for _, s := range surplus {
		d.remove(s.tasks)
	}
	for _, s := range kept {
		c.reconcileSlot(s, true, d)
	}
	if missing := c.slotsToFill(kept, want); missing > 0 {
		c.fillSlots(slots, kept, missing, d)
	}
	return kept
}

// slotsToFill returns how many further slots to fill now. The quota of the service, the
// number of tasks that already wait for a node, and the size of a batch limit it.
func (c *cycle) slotsToFill(kept []*slot, want int) int {
	if c.maxTasks > 0 {
		want = min(want, c.maxTasks)
	}
	missing := want - len(kept)
	if missing <= 0 {
		return 0
	}
	waiting := 0
	for _, s := range kept {
		if len(s.wanted) > 0 && !tasklife.Placed(s.wanted[0]) {
			waiting++
		}
	}
	return min(missing, limits.WaitingTasks-waiting, control.MaxBatch)
}

// fillSlots creates tasks in missing further slots, starting with the lowest free numbers.
func (c *cycle) fillSlots(slots, kept []*slot, missing int, d *decision) {
	used := make(map[int]bool, len(kept))
	for _, s := range kept {
		used[s.number] = true
	}
	history := make(map[int]*slot, len(slots))
	for _, s := range slots {
		history[s.number] = s
	}
	for number := 1; missing > 0; number++ {
		if used[number] {
			continue
		}
		s := history[number]
		if s == nil {
			s = &slot{number: number}
		}
		c.reconcileSlot(s, true, d)
		missing--
	}
}

// reconcileGlobal keeps one task on each node that the template allows and returns the
// slots that remain. It leaves slots alone for which skip returns true.
func (c *cycle) reconcileGlobal(slots []*slot, skip func(*slot) bool, d *decision) []*slot {
	byNode := c.slotsByNode(slots)
	var kept []*slot
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		s, n := byNode[id], c.nodes[id]
		switch {
		case n == nil:
			d.remove(s.tasks)
		case skip(s):
		case !c.allows(c.service.SpecVersion, n):
			for _, t := range s.wanted {
				d.steps = append(d.steps, stepTo(swarm.TaskStateShutdown, t)...)
			}
		default:
			c.reconcileSlot(s, placement.Open(n) || c.data.resumes(s), d)
			kept = append(kept, s)
		}
	}
	return kept
}

// slotsByNode returns the slots of a global service by node ID, with an empty slot for each
// node that has none.
func (c *cycle) slotsByNode(slots []*slot) map[string]*slot {
	out := make(map[string]*slot, len(c.nodes))
	for _, s := range slots {
		out[s.node] = s
	}
	for id := range c.nodes {
		if out[id] == nil {
			out[id] = &slot{node: id}
		}
	}
	return out
}

// stepTo returns the step that advances the desired state of a task, or nil if the task is
// already there.
func stepTo(state swarm.TaskState, t *store.Task) []step {
	if !tasklife.Before(t.DesiredState, state) {
		return nil
	}
	return []step{{update: []*store.Task{withDesiredState(t, state)}}}
}

func withDesiredState(t *store.Task, state swarm.TaskState) *store.Task {
	next := *t
	next.DesiredState = state
	return &next
}
