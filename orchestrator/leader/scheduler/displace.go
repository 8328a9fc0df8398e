package scheduler

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Only a pinned slot displaces running tasks. The scheduler marks them (Task.Displaced), and the service orchestrator replaces them as on
// a drained node.

// findRoom reports whether a pin fits beside the earlier ones, once movable tasks have left. It chooses these.
func (s survey) findRoom(p *pin) bool {
	room := p.node.unused().minus(p.node.held)
	var movable []*store.Task
	for t := range s.view.EachTaskOnNode(p.node.ID) {
		switch used, spec := s.tasks[t.ID], s.specs[versionOf(t)]; {
		case used.node != p.node, used.amount == amount{}, sameSlot(t, p.task):
		case t.Displaced, tasklife.Before(swarm.TaskStateRunning, t.DesiredState) && t.JobIteration == nil:
			room = room.plus(used.amount)
		case s.movable(t):
			movable, room = append(movable, t), room.plus(used.amount)
		case spec != nil && label.InProject(spec.Template.ContainerSpec):
			p.soft, room = p.soft.plus(used.amount), room.plus(used.amount)
		}
	}
	if !room.covers(p.held) {
		return false
	}
	// Services with few replicas are spared first, and small tasks before large ones.
	slices.SortFunc(movable, func(a, b *store.Task) int {
		bySize := cmp.Compare(s.tasks[a.ID].memory, s.tasks[b.ID].memory)
		return cmp.Or(cmp.Compare(s.replicasOf(a), s.replicasOf(b)), bySize, byVersion(a, b))
	})
	for _, t := range movable {
		if rest := room.minus(s.tasks[t.ID].amount); rest.covers(p.held) {
			room = rest
		} else {
			p.obstacles = append(p.obstacles, t)
		}
	}
	return true
}

func (s survey) replicasOf(t *store.Task) uint64 {
	return *cmp.Or(s.view.Service(t.ServiceID).Spec.Mode.Replicated.Replicas, new(uint64))
}

// displace marks the obstacles of the pinned slots that lack nothing but room.
func (l *Loop) displace(ctx context.Context) error {
	if len(l.pins) == 0 {
		return nil
	}
	return store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		for id, p := range l.pins {
			if len(p.obstacles) == 0 || l.unschedulable[id] == nil || !l.lacksOnlyRoom(tx.View, p) {
				continue
			}
			for _, o := range p.obstacles {
				if t := tx.Task(o.ID); t != nil && tasklife.Wanted(t) && !t.Displaced {
					next := *t
					next.Displaced = true
					tx.Update(&next)
				}
			}
		}
		return nil
	})
}

func (l *Loop) lacksOnlyRoom(v *store.View, p *pin) bool {
	t := v.Task(p.task.ID)
	if t == nil || !isPending(t) {
		return false
	}
	if old := l.tasks[t.Replaces]; old.node != nil && old.active {
		if !t.InPlace { // it may yet take the place of its predecessor
			return false
		}
		l.untrack(t.Replaces)
		defer l.add(t.Replaces, old.node, old.usage)
	}
	req, h := l.requirements(versionOf(t)), homeOf(v, volumes.NewLocator(v), t)
	req.reservation.NanoCPUs, req.reservation.MemoryBytes, req.barred = 0, 0, h.barred
	return !h.blocked && h.loss == "" && req.fits(p.node)
}
