package scheduler

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Tasks are placed once, so nodes that join later stay empty. For services with
// label.Rebalance, the scheduler moves one task at a time to an emptier node. It
// moves a task if one of two allowed nodes has at least two tasks of the service more than
// the other, or if the same holds for two values of a placement preference. Then the move
// reduces the difference, and no later move can undo it.
//
// The scheduler only sets the target (Task.MovesTo). The service orchestrator replaces the
// task, as on a drained node. Services and nodes that changed recently are left alone.

// defaultRest is how long a service and the target node must be unchanged before a task
// moves, if the update configuration does not ask for more.
const defaultRest = 5 * time.Second

// restPeriod returns how long a service must be unchanged before a task moves. It is the
// time that an update monitors a new task, plus the delay after it.
func restPeriod(s *store.Service) time.Duration {
	if u := s.Spec.UpdateConfig; u != nil {
		return cmp.Or(u.Monitor, defaultRest) + u.Delay
	}
	return defaultRest
}

// observeRebalance records whether a service asks for rebalancing. Tasks with volumes of their own do not move.
func (l *Loop) observeRebalance(s *store.Service) {
	if wants, err := placement.Rebalances(&s.Spec); err != nil || !wants || hasVolumes(s) {
		delete(l.rebalanceAt, s.ID)
		return
	}
	l.rebalanceAt[s.ID] = time.Now()
}

// scheduleRebalance schedules a check of a service after the service or its nodes changed.
// Changes within the next second cause no further check.
func (l *Loop) scheduleRebalance(id string) {
	if at, wants := l.rebalanceAt[id]; wants && at.IsZero() {
		l.rebalanceAt[id] = time.Now().Add(time.Second)
	}
}

// rebalance checks the services that are due, and returns the time of the next check.
func (l *Loop) rebalance(ctx context.Context, now time.Time) (again time.Time, err error) {
	for _, id := range slices.Sorted(maps.Keys(l.rebalanceAt)) {
		at := l.rebalanceAt[id]
		if !at.IsZero() && !at.After(now) {
			if at, err = l.moveOne(ctx, id, now); err != nil {
				return now, err
			}
			l.rebalanceAt[id] = at
		}
		again = control.Earlier(again, at)
	}
	return again, nil
}

// moveOne marks one task of a service to be moved, if that improves the balance. again is
// the time of the next check if nothing changes, or zero if none is needed.
func (l *Loop) moveOne(ctx context.Context, id string, now time.Time) (again time.Time, err error) {
	err = store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		again = time.Time{}
		s, tasks := tx.Service(id), tx.TasksOfService(id)
		if s == nil {
			return nil
		}
		since, ok := l.settled(s, tasks)
		if !ok {
			return nil
		}
		if at := since.Add(restPeriod(s)); at.After(now) {
			again = at
			return nil
		}
		l.notePolicies(tx.View, tasks...)
		req := l.requirements(version{id, s.SpecVersion})
		b := balancer{requirements: req, now: now, unchangedSince: now.Add(-restPeriod(s))}
		from, to := b.findMove(slices.Collect(maps.Keys(l.indexFor(req).keys)), req.preferences)
		if to == nil {
			again = l.nodeSettlesAt(s, now)
			return nil
		}
		moving := newestOn(slices.DeleteFunc(tasks, func(t *store.Task) bool { return t.ID == s.Primary.Task }), from.ID)
		if moving == nil {
			return nil // the loop is behind the store, and the pending events trigger another check
		}
		if drawn(tx.View, moving) {
			return nil
		}
		next := *moving
		next.MovesTo = to.ID
		tx.Update(&next)
		return nil
	})
	return again, err
}

// settled reports whether all tasks of a service run as they should, and since when.
func (l *Loop) settled(s *store.Service, tasks []*store.Task) (since time.Time, ok bool) {
	for _, t := range tasks {
		switch {
		case tasklife.Wanted(t):
			if t.Status.State != swarm.TaskStateRunning || t.DesiredState != swarm.TaskStateRunning ||
				t.SpecVersion != s.SpecVersion || tasklife.In(t, tasklife.Rebalancing) {
				return since, false
			}
			if t.UpdatedAt.After(since) {
				since = t.UpdatedAt
			}
		case !tasklife.Ended(t) && l.nodes[t.NodeID] != nil && placement.Reached(l.nodes[t.NodeID].Node):
			return since, false // a task that is still stopping counts on its node
		}
	}
	return since, true
}

// nodeSettlesAt returns when the next recently changed node may get a task, or zero if
// there is none.
func (l *Loop) nodeSettlesAt(s *store.Service, now time.Time) (again time.Time) {
	for _, n := range l.nodes {
		if at := n.UpdatedAt.Add(restPeriod(s)); at.After(now) {
			again = control.Earlier(again, at)
		}
	}
	return again
}

// newestOn returns the newest wanted task on a node, or nil if there is none.
func newestOn(tasks []*store.Task, node string) *store.Task {
	mine := slices.DeleteFunc(slices.Clone(tasks), func(t *store.Task) bool { return t.NodeID != node || !tasklife.Wanted(t) })
	if len(mine) == 0 {
		return nil
	}
	return slices.MaxFunc(mine, func(a, b *store.Task) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
}

// balancer compares nodes by their tasks of a service.
type balancer struct {
	*requirements
	now time.Time
	// unchangedSince excludes nodes that changed later as targets.
	unchangedSince time.Time
}

// findMove returns the nodes between which a task should move, or nil if the service is
// balanced. It compares the values of the first preference, then the nodes below each
// value.
func (b *balancer) findMove(nodes []*node, preferences []string) (from, to *node) {
	if len(preferences) == 0 {
		from, to = b.fullest(nodes), b.emptiest(nodes)
		if to == nil || b.tasksOn(from)-b.tasksOn(to) < 2 {
			return nil, nil
		}
		return from, to
	}
	branches := groupByLabel(nodes, preferences[0])
	slices.SortStableFunc(branches, func(x, y []*node) int { return cmp.Compare(b.tasksOn(x...), b.tasksOn(y...)) })
	for _, branch := range branches {
		full := branches[len(branches)-1]
		if to = b.emptiest(branch); to == nil {
			continue
		}
		if b.tasksOn(full...)-b.tasksOn(branch...) >= 2 {
			return b.fullest(full), to
		}
		break
	}
	for _, branch := range branches {
		if from, to = b.findMove(branch, preferences[1:]); to != nil {
			return from, to
		}
	}
	return nil, nil
}

// tasksOn returns the number of the service's tasks on the nodes.
func (b *balancer) tasksOn(nodes ...*node) (count int) {
	for _, n := range nodes {
		count += n.byService[b.version.service]
	}
	return count
}

// fullest returns the node with the most tasks of the service.
func (b *balancer) fullest(nodes []*node) *node {
	if len(nodes) == 0 {
		return nil
	}
	return slices.MaxFunc(nodes, func(x, y *node) int {
		return cmp.Or(cmp.Compare(b.tasksOn(x), b.tasksOn(y)), cmp.Compare(x.active, y.active), cmp.Compare(x.ID, y.ID))
	})
}

// emptiest returns the node with the fewest tasks of the service that can take another one
// and on which tasks did not fail repeatedly, or nil if there is none.
func (b *balancer) emptiest(nodes []*node) (best *node) {
	for _, n := range nodes {
		if n.UpdatedAt.After(b.unchangedSince) || n.recentFailures(b.version, b.now) > 0 || !b.fits(n) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(b.tasksOn(n), b.tasksOn(best)), cmp.Compare(n.active, best.active), cmp.Compare(n.ID, best.ID)) < 0 {
			best = n
		}
	}
	return best
}
