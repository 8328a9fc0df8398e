package scheduler

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// A slot is pinned to the node with its data, or to the one on which it has run if its constraints or its global mode allow no other.
// While no task of it has its reservation there, the node holds that room for it. Any other slot keeps its room only until its
// next task is pending, and can compete for it. Holds are derived from the tasks, and not stored.

// pin is a slot for which a node holds room.
type pin struct {
	task *store.Task
	node *node
	// brief is set if the slot is not pinned.
	brief bool
	// held is what the slot needs beyond what its earlier tasks still use.
	held amount
	// grows is set if it needs more than its last task on the node.
	grows bool
	// soft is reserved by tasks of projects that cannot move. They may have overbooked the node, so that does not keep the slot out.
	soft amount
	// obstacles are the movable tasks that have to leave.
	obstacles []*store.Task
}

// observeUnplaced notes the service of a task that should have a reservation, and has none on any node.
func (l *Loop) observeUnplaced(t *store.Task) {
	if l.lacksRoom(t) {
		l.unplaced[t.ServiceID] = true
	}
	l.retryUnschedulable = l.retryUnschedulable || l.pins[t.ID] != nil // the hold may end
}

// lacksRoom includes a task that has ended, until the service orchestrator has decided on its successor.
func (l *Loop) lacksRoom(t *store.Task) bool {
	due := !tasklife.Before(swarm.TaskStateRunning, t.DesiredState)
	return due && l.tasks[t.ID].node == nil && l.reservationOf(versionOf(t)).amount != amount{}
}

// holdRoom renews the holds. A slot gets none if it would not fit even without the movable tasks.
func (l *Loop) holdRoom(v *store.View) {
	for _, p := range l.pins {
		p.node.held = amount{}
	}
	clear(l.pins)
	if len(l.unplaced) == 0 {
		return
	}
	s := survey{Loop: l, view: v, locator: volumes.NewLocator(v)}
	var all []*pin
	for id := range l.unplaced {
		pins, waits := s.pinsOf(id)
		all = append(all, pins...)
		if !waits {
			delete(l.unplaced, id)
		}
	}
	slices.SortFunc(all, func(a, b *pin) int {
		return cmp.Or(firstIf(!a.brief, !b.brief), firstIf(!a.grows, !b.grows), byVersion(a.task, b.task))
	})
	for _, p := range all {
		if p.brief || s.findRoom(p) {
			l.pins[p.task.ID], p.node.held = p, p.node.held.plus(p.held)
		}
	}
}

// firstIf orders true before false.
func firstIf(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// survey tells pinned from movable tasks in one view of the store.
type survey struct {
	*Loop
	view    *store.View
	locator volumes.Locator
}

// slotID identifies a slot within its service.
type slotID struct {
	number int
	node   string
}

func slotOf(t *store.Task) slotID {
	if t.Slot == 0 {
		return slotID{node: t.NodeID}
	}
	return slotID{number: t.Slot}
}

func isReplica(t *store.Task) bool { return !t.Hook() && t.JobIteration == nil }

// pinsOf returns the pins of a service on nodes that are up. waits says whether it may have any without a further change of its tasks.
func (s survey) pinsOf(id string) (pins []*pin, waits bool) {
	service := s.view.Service(id)
	if service == nil {
		return nil, false
	}
	mayPin := volumes.Has(service) || service.Spec.Mode.Global != nil || constrained(&service.Spec.TaskTemplate)
	newest, last := map[slotID]*store.Task{}, map[slotID]*store.Task{}
	keep := func(in map[slotID]*store.Task, t *store.Task) {
		if o := in[slotOf(t)]; o == nil || t.Order().After(o.Order()) {
			in[slotOf(t)] = t
		}
	}
	for t := range s.view.EachTaskOfService(id) {
		if isReplica(t) && (mayPin || !s.competes(t)) && s.lacksRoom(t) {
			keep(newest, t)
		}
		if isReplica(t) && tasklife.Placed(t) && (tasklife.Ended(t) || !tasklife.Wanted(t)) {
			keep(last, t)
		}
	}
	for slot, t := range newest {
		n := s.pinnedTo(service, t)
		brief := n == nil && (tasklife.Ended(t) || !s.competes(t) && t.Status.Err == "") // not while it waits for an address
		if brief && last[slot] != nil {
			n = s.nodes[last[slot].NodeID]
		}
		if n != nil && up(n.Node) {
			pins = append(pins, s.newPin(t, n, brief))
		}
	}
	return pins, len(newest) > 0
}

// competes reports whether the loop has a task among those to place. The view may be ahead of the loop's events.
func (l *Loop) competes(t *store.Task) bool {
	return l.pending[t.ID] != nil || l.unschedulable[t.ID] != nil
}

func constrained(template *swarm.TaskSpec) bool {
	return template.Placement != nil && len(template.Placement.Constraints) > 0
}

// pinnedTo returns the node to which the slot of a task is pinned, or nil.
func (s survey) pinnedTo(service *store.Service, t *store.Task) *node {
	if tasklife.In(t, tasklife.AheadOfData) {
		return nil
	}
	if volumes.Has(service) {
		if h := s.locator.HomeOf(t); h.Required && len(h.Nodes) == 1 {
			return s.nodes[h.Nodes[0]]
		}
	}
	n := s.nodes[t.NodeID]
	if t.Slot > 0 && constrained(&service.Spec.TaskTemplate) {
		n = s.soleNode(versionOf(t))
	} else if t.Slot > 0 {
		return nil
	}
	if n == nil || !slices.ContainsFunc(s.tasksOfSlot(t, n), tasklife.HadProcess) {
		return nil
	}
	return n
}

// soleNode returns the only node that the rules of a version allow, whatever its state, or nil.
func (l *Loop) soleNode(v version) (only *node) {
	if n, known := l.sole[v]; known {
		return n
	}
	defer func() { l.sole[v] = only }()
	rules := l.requirements(v).rules
	for _, n := range l.nodes {
		if !rules.Allow(n.Node) {
			continue
		}
		if only != nil {
			return nil
		}
		only = n
	}
	return only
}

// tasksOfSlot returns the present and former tasks that the slot of t has on a node.
func (s survey) tasksOfSlot(t *store.Task, n *node) (out []*store.Task) {
	for o := range s.view.EachTaskOnNode(n.ID) {
		if sameSlot(o, t) && tasklife.Placed(o) {
			out = append(out, o)
		}
	}
	return out
}

func sameSlot(a, b *store.Task) bool {
	return a.ServiceID == b.ServiceID && slotOf(a) == slotOf(b) && isReplica(a)
}

func (s survey) newPin(t *store.Task, n *node, brief bool) *pin {
	want := s.reservationOf(versionOf(t)).amount
	p, lacking := &pin{task: t, node: n, brief: brief, grows: true}, want
	for _, o := range s.tasksOfSlot(t, n) {
		p.grows = p.grows && !s.reservationOf(versionOf(o)).covers(want)
		if used := s.tasks[o.ID]; used.node == n {
			lacking = lacking.minus(used.amount)
		}
	}
	p.held = amount{max(lacking.cpus, 0), max(lacking.memory, 0)}
	return p
}

// movable reports whether a task can do its work on another node.
func (s survey) movable(t *store.Task) bool {
	service, spec := s.view.Service(t.ServiceID), s.specs[versionOf(t)]
	if service == nil || spec == nil || !isReplica(t) || !placement.Restarts(&service.Spec) || volumes.Has(service) {
		return false
	}
	tied := constrained(&spec.Template) || label.InProject(spec.Template.ContainerSpec)
	return t.ID != service.Primary.Task && !(tied && s.soleNode(versionOf(t)) != nil)
}
