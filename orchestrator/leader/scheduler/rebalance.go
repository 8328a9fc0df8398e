package scheduler

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Tasks are placed once, so nodes that join or return stay empty. The scheduler moves one task of a service at a time to an emptier node:
//
//   - With label.Rebalance, if one of two allowed nodes has at least two tasks of the service more than the other, or if the same holds
//     for two values of a placement preference. Then the move reduces the difference, and no later move can undo it. A single replica
//     that starts first moves if the same holds for the tasks of all services.
//   - Without the label, only a stateless replica with a health check moves, to a node that has no sibling and has long been stable.
//
// The scheduler only sets the target (Task.MovesTo). The service orchestrator replaces the
// task, as on a drained node. Services and nodes that changed recently are left alone.

// defaultRest is how long a service and the target node must be unchanged before a task
// moves, if the update configuration does not ask for more.
const defaultRest = 5 * time.Second

// stableTime is how long a node must be unchanged before it gets tasks that have not asked for it.
const stableTime = 3 * time.Minute

// restPeriod returns how long a service must be unchanged before a task moves. It is the
// time that an update monitors a new task, plus the delay after it.
func restPeriod(s *store.Service) time.Duration {
	if u := s.Spec.UpdateConfig; u != nil {
		return cmp.Or(u.Monitor, defaultRest) + u.Delay
	}
	return defaultRest
}

// balance says which services to check, and when.
type balance struct {
	// asks holds the services whose tasks may move, and whether they have the label.
	asks map[string]bool
	// due holds the time of the next check by service. next is not later than any of them, or zero if there is none.
	due  map[string]time.Time
	next time.Time
	// nodesChanged makes the services with the label due, and nodeOpened all others too.
	nodesChanged, nodeOpened bool
	// leaving holds the target of each task that is moving.
	leaving map[string]string
}

func newBalance() balance {
	return balance{asks: map[string]bool{}, due: map[string]time.Time{}, leaving: map[string]string{}}
}

// observeService records whether the tasks of a service may move. Those with volumes of their own do not.
func (b *balance) observeService(s *store.Service) {
	asks, _ := placement.Rebalances(&s.Spec) // the API has checked it
	returns := s.Spec.Labels[label.Rebalance] == "" && elastic.Replicas(&s.Spec) > 1 && placement.Restarts(&s.Spec) && volumes.Stateless(s)
	if !returns && (!asks || hasVolumes(s)) {
		b.forget(s.ID)
		return
	}
	b.asks[s.ID] = asks
	b.checkAt(s.ID, time.Now())
}

func (b *balance) forget(service string) {
	delete(b.asks, service)
	delete(b.due, service)
}

func (b *balance) observeTask(t *store.Task, gone bool) {
	if gone || t.MovesTo == "" || !tasklife.Wanted(t) {
		delete(b.leaving, t.ID)
	} else {
		b.leaving[t.ID] = t.MovesTo
	}
	b.checkSoon(t.ServiceID)
}

// checkSoon schedules a check of a service after a change. Changes within the next second cause no further check.
func (b *balance) checkSoon(service string) {
	if asks, moves := b.asks[service]; asks {
		b.checkAt(service, time.Now().Add(time.Second))
	} else if moves {
		b.checkAt(service, time.Now().Add(defaultRest))
	}
}

func (b *balance) checkAt(service string, at time.Time) {
	b.due[service], b.next = control.Earlier(b.due[service], at), control.Earlier(b.next, at)
}

// rebalance checks the services that are due, and returns the time of the next check.
func (l *Loop) rebalance(ctx context.Context, now time.Time) (time.Time, error) {
	b := &l.balance
	if b.nodesChanged {
		b.next = control.Earlier(b.next, now.Add(time.Second))
	}
	if b.next.IsZero() || b.next.After(now) {
		return b.next, nil
	}
	if b.nodesChanged {
		for id, asks := range b.asks {
			if asks || b.nodeOpened {
				b.checkAt(id, now)
			}
		}
	}
	var again time.Time
	for _, id := range slices.Sorted(maps.Keys(b.due)) {
		if !b.due[id].After(now) {
			at, err := l.moveOne(ctx, id, now)
			if err != nil {
				return now, err
			}
			b.due[id] = at
			if at.IsZero() {
				delete(b.due, id)
			}
		}
		again = control.Earlier(again, b.due[id])
	}
	b.next, b.nodesChanged, b.nodeOpened = again, false, false
	return again, nil
}

// moveOne marks one task of a service to be moved, if that improves the balance. again is
// the time of the next check if nothing changes, or zero if none is needed.
func (l *Loop) moveOne(ctx context.Context, id string, now time.Time) (again time.Time, err error) {
	var moving *store.Task
	err = store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		moving, again = l.chooseMove(tx.View, id, now)
		if moving != nil {
			tx.Update(moving)
		}
		return nil
	})
	if err == nil && moving != nil {
		l.balance.leaving[moving.ID] = moving.MovesTo // other services are checked before the event comes
	}
	return again, err
}

// chooseMove returns a task of a service with its target, or else the time of the next check.
func (l *Loop) chooseMove(v *store.View, id string, now time.Time) (*store.Task, time.Time) {
	s, tasks, asks := v.Service(id), v.TasksOfService(id), l.balance.asks[id]
	since, settled := l.settled(s, tasks)
	if !settled {
		return nil, time.Time{}
	}
	if at := since.Add(restPeriod(s)); at.After(now) {
		return nil, at
	}
	l.notePolicies(v, tasks...)
	tasks = slices.DeleteFunc(tasks, func(t *store.Task) bool {
		return !tasklife.Wanted(t) || t.ID == s.Primary.Task || !asks && !l.returns(v, t)
	})
	if len(tasks) == 0 {
		return nil, time.Time{}
	}
	req, rest := l.requirements(version{id, s.SpecVersion}), restPeriod(s)
	if !asks {
		rest = max(rest, stableTime)
	}
	b, nodes := balancer{requirements: req, now: now, unchangedSince: now.Add(-rest)}, slices.Collect(maps.Keys(l.indexFor(req).keys))
	single := elastic.Replicas(&s.Spec) == 1
	from, to := b.findMove(nodes, req.preferences)
	if single && startsFirst(s, tasks[0]) {
		from, to = b.evenOut(l.nodes[tasks[0].NodeID], nodes)
	}
	if to == nil || !asks && (b.tasksOn(to) > 0 || b.tasksOn(from) < 2) {
		return nil, l.nodeSettlesAt(req.version, rest, now)
	}
	if !asks && slices.Contains(slices.Collect(maps.Values(l.balance.leaving)), to.ID) || single && len(l.balance.leaving) > 0 {
		return nil, now.Add(defaultRest) // the load of the nodes is about to change
	}
	t := newestOn(tasks, from.ID)
	if t == nil || drawn(v, t) {
		return nil, time.Time{}
	}
	next := *t
	next.MovesTo = to.ID
	return &next, time.Time{}
}

func startsFirst(s *store.Service, t *store.Task) bool {
	asked := cmp.Or(s.Spec.UpdateConfig, &swarm.UpdateConfig{}).Order
	return asked == swarm.UpdateOrderStartFirst || t.Volumeless && volumes.DefaultOrder(s) == swarm.UpdateOrderStartFirst
}

// returns reports whether a task may move without label.Rebalance: it shares its node with a sibling, has a health check, and its
// container has no volume and no files of an earlier one.
func (l *Loop) returns(v *store.View, t *store.Task) bool {
	n, earlier := l.nodes[t.NodeID], v.Task(t.Inherits)
	kept := t.Inherits != "" && (earlier == nil || earlier.NodeID == t.NodeID)
	return n != nil && n.byService[t.ServiceID] > 1 && t.Checked && t.Volumeless && !kept
}

// settled reports whether all tasks of a service run as they should, and since when.
func (l *Loop) settled(s *store.Service, tasks []*store.Task) (since time.Time, ok bool) {
	if s == nil {
		return since, false
	}
	for _, t := range tasks {
		switch {
		case tasklife.Wanted(t):
			if t.Status.State != swarm.TaskStateRunning || t.DesiredState != swarm.TaskStateRunning ||
				t.SpecVersion != s.SpecVersion || tasklife.In(t, tasklife.Rebalancing) || tasklife.Ailing(t) {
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
func (l *Loop) nodeSettlesAt(v version, rest time.Duration, now time.Time) (again time.Time) {
	for _, n := range l.nodes {
		if at := n.UpdatedAt.Add(rest); at.After(now) {
			again = control.Earlier(again, at)
		} else if n.recentFailures(v, now) > 0 {
			again = control.Earlier(again, now.Add(failureWindow))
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

// evenOut returns the nodes between which a single replica should move, or nil if its node has not two tasks more than another.
func (b *balancer) evenOut(own *node, nodes []*node) (from, to *node) {
	to = b.emptiest(nodes)
	if own == nil || to == nil || len(b.preferences) > 0 || own.active-to.active < 2 {
		return nil, nil
	}
	return own, to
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
