package services

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// reconcileReplicated scales the service to the requested number of slots and returns the
// slots that remain.
func (r *reconciler) reconcileReplicated(slots []*slot, d *decision) []*slot {
	want := Tasks(r.service.Spec.Mode, 0)
	kept, surplus := r.scaleDown(r.occupied(slots), want)
	for _, s := range surplus {
		d.remove(s.tasks)
	}
	for _, s := range kept {
		r.reconcileSlot(s, true, d)
	}
	if missing := r.slotsToFill(kept, want); missing > 0 {
		r.fillSlots(slots, kept, missing, d)
	}
	return kept
}

// occupied returns the slots that count as replicas.
func (r *reconciler) occupied(slots []*slot) []*slot {
	return slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return len(s.wanted) == 0 && !s.inUse && !r.restarts.finished(s) })
}

// Shrink removes the surplus tasks of a service that needs fewer for its load. It spares the busy ones, unless that leaves all replicas
// on one node. The tasks get label.Scale, so that their nodes wait for their clients.
func Shrink(tx *store.Tx, s *store.Service, busy []string) {
	r := reconcilerOf(tx.View, s)
	if r == nil {
		return
	}
	slots, want := r.occupied(r.slots()), Tasks(s.Spec.Mode, 0)
	kept, surplus := r.scaleDown(slots, want)
	for _, s := range slots {
		if s.running && slices.Contains(busy, s.wanted[0].ID) {
			s.busy = 1
		}
	}
	if left, idle := r.scaleDown(slots, want); spread(left) || !spread(kept) {
		surplus = idle
	}
	for _, of := range surplus[:min(len(surplus), control.MaxBatch)] { // the loop removes the rest
		for _, t := range of.tasks {
			next := withDesiredState(t, swarm.TaskStateRemove)
			next.Labels = map[string]string{label.Scale: s.Spec.Labels[label.Scale]}
			maps.Copy(next.Labels, t.Labels)
			tx.Update(next)
		}
	}
}

// endWaits takes the label of Shrink away. Nodes do not learn otherwise that the service of such a task was removed.
func (d *decision) endWaits(tasks []*store.Task) {
	for _, t := range tasks {
		if t.Labels[label.Scale] != "" && !d.full() {
			next := *t
			next.Labels = maps.Clone(t.Labels)
			delete(next.Labels, label.Scale)
			d.update(&next)
		}
	}
}

func spread(slots []*slot) bool {
	return slices.ContainsFunc(slots, func(s *slot) bool { return s.nodeID() != slots[0].nodeID() })
}

// slotsToFill returns how many further slots to fill now. The quota of the service, the
// number of tasks that already wait for a node, and the size of a batch limit it.
func (r *reconciler) slotsToFill(kept []*slot, want int) int {
	if r.maxTasks > 0 {
		want = min(want, r.maxTasks)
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
func (r *reconciler) fillSlots(slots, kept []*slot, missing int, d *decision) {
	used := make(map[int]bool, len(kept))
	for _, s := range kept {
		used[s.number] = true
	}
	history := make(map[int]*slot, len(slots))
	for _, s := range slots {
		history[s.number] = s
	}
	first := 1
	if len(r.service.Data.Kept) > 0 && volumes.Single(r.service) { // a scale-down may have left it in any slot
		first = max(volumes.KeptSlot(r.view, r.service), 1)
	}
	for number := first; missing > 0; number++ {
		if used[number] {
			continue
		}
		s := history[number]
		if s == nil {
			s = &slot{number: number}
		}
		r.reconcileSlot(s, true, d)
		missing--
	}
}

// reconcileGlobal keeps one task on each node that the template allows and returns the
// slots that remain. It leaves slots alone for which skip returns true.
func (r *reconciler) reconcileGlobal(slots []*slot, skip func(*slot) bool, d *decision) []*slot {
	byNode := r.slotsByNode(slots)
	var kept []*slot
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		s, n := byNode[id], r.nodes[id]
		switch {
		case n == nil:
			d.remove(s.tasks)
		case skip(s):
		case !r.allows(r.service.SpecVersion, n):
			for _, t := range s.wanted {
				d.advance(t, swarm.TaskStateShutdown)
			}
		default:
			r.reconcileSlot(s, placement.Open(n) || r.data.resumes(s), d)
			kept = append(kept, s)
		}
	}
	return kept
}

// scaleDown divides slots, which are sorted by number, into those to keep and those to remove. Slots with volumes of their own are removed
// from the end, so that the same slots, and so the same data, are in use after the service was removed and created again.
// A slot that has the data of the whole service stays, and so does the one whose database server others wait for.
func (r *reconciler) scaleDown(slots []*slot, want int) (kept, surplus []*slot) {
	if len(slots) <= want {
		return slots, nil
	}
	if i := slices.IndexFunc(slots, r.hasPrimary); i >= 0 {
		slots[i].busy = 1
	}
	owned := volumes.OwnedBy(r.service, r.template)
	if slices.ContainsFunc(owned, volumes.PerSlot) {
		return slots[:want], slots[want:]
	}
	slots, waiting := splitWaiting(slots, len(slots)-want)
	switch i := slices.IndexFunc(slots, r.data.inSlot); {
	case i >= 0 && want > 0:
		kept, surplus = split(slices.Delete(slices.Clone(slots), i, i+1), want-1)
		kept = append(kept, slots[i])
		slices.SortFunc(kept, byNumber)
	case len(owned) > 0:
		kept, surplus = slots[:want], slots[want:]
	default:
		kept, surplus = split(slots, want)
	}
	return kept, slices.Concat(surplus, waiting)
}

// splitWaiting separates up to limit slots that wait for a database server, on nodes where another slot may be that server.
func splitWaiting(slots []*slot, limit int) (others, waiting []*slot) {
	served := map[string]bool{}
	for _, s := range slots {
		if !s.waitsForServer() {
			served[s.nodeID()] = true
		}
	}
	for _, s := range slots {
		if len(waiting) < limit && s.waitsForServer() && served[s.nodeID()] {
			waiting = append(waiting, s)
		} else {
			others = append(others, s)
		}
	}
	return others, waiting
}

func byNumber(a, b *slot) int { return cmp.Compare(a.number, b.number) }

// split divides slots into those to keep and those that a scale-down removes. It removes
// slots that do not run first, and then, one by one, the highest slot number on the node
// that runs the most slots. Busy slots come last.
func split(slots []*slot, want int) (kept, surplus []*slot) {
	if len(slots) <= want {
		return slots, nil
	}
	order := slices.SortedFunc(slices.Values(slots), byNumber)
	// load is the number of slots on the node at the time this slot would be removed. The
	// highest number is removed first, so the count covers this slot and those with lower
	// numbers.
	load, perNode := make(map[*slot]int, len(slots)), map[string]int{}
	for _, s := range order {
		load[s] = len(slots) + 1 // above that of any slot that runs
		if s.running {
			perNode[s.nodeID()]++
			load[s] = perNode[s.nodeID()]
		}
	}
	slices.SortStableFunc(order, func(a, b *slot) int {
		return cmp.Or(a.busy-b.busy, cmp.Compare(load[b], load[a]), cmp.Compare(b.number, a.number))
	})
	surplus = order[:len(order)-want]
	for _, s := range surplus {
		delete(load, s)
	}
	return slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return load[s] == 0 }), surplus
}
