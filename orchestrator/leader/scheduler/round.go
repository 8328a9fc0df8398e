package scheduler

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Any change of a node may help the tasks that wait for one, and a node can cause changes all the time. With thousands
// of nodes and waiting services a retry takes seconds. So the next one begins only after retryPause times as long, and
// new tasks do not wait for it. Retries shorter than shortRetry need no pause.
const retryPause, shortRetry = 2, 50 * time.Millisecond

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	nextMove, moveErr := l.mover.round(ctx, time.Now().UTC()) // first, because waiting tasks show its results
	began, waiting := time.Now(), 0
	if !l.recheckAt.IsZero() && !began.Before(l.recheckAt) {
		l.recheckAt, l.retryUnschedulable = time.Time{}, true
	}
	if l.retryUnschedulable && !began.Before(l.retryAt) {
		waiting = len(l.unschedulable)
		for _, t := range slices.SortedFunc(maps.Values(l.unschedulable), byVersion) {
			l.enqueue(t)
		}
		clear(l.unschedulable)
		l.retryUnschedulable = false
	}
	total := max(len(l.queue), 1)
	if len(l.queue) > 0 || len(l.pins) > 0 {
		l.cfg.Store.View(func(v *store.View) {
			l.holdRoom(v)
			l.prioritize(v)
		})
	}
	for len(l.queue) > 0 {
		if err := l.batch(ctx); err != nil {
			return time.Time{}, err
		}
	}
	if err := l.displace(ctx); err != nil {
		return time.Time{}, err
	}
	if took := time.Since(began) * time.Duration(waiting) / time.Duration(total); took > shortRetry {
		l.retryAt = time.Now().Add(retryPause * took)
	}
	again, err := l.rebalance(ctx, time.Now().UTC())
	if l.retryUnschedulable {
		again = control.Earlier(again, l.retryAt)
	}
	return control.Earlier(again, control.Earlier(nextMove, l.recheckAt)), cmp.Or(err, moveErr)
}

// byVersion sorts tasks by version and slot.
func byVersion(a, b *store.Task) int {
	return cmp.Or(cmp.Compare(a.ServiceID, b.ServiceID), cmp.Compare(a.SpecVersion, b.SpecVersion),
		cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.ID, b.ID))
}

// result is the outcome of scheduling one task.
type result struct {
	task *store.Task
	// reason is the reason why no node qualifies, or "" if the task was assigned.
	reason   string
	node     string
	generics []swarm.GenericResource
	ports    []swarm.PortConfig
	// postponed is set if the task has to be placed in a later batch.
	postponed bool
}

// batch schedules the first of the pending tasks.
func (l *Loop) batch(ctx context.Context) error {
	var tasks []*store.Task
	taken := 0
	for taken < len(l.queue) && len(tasks) < l.batchSize {
		if t := l.pending[l.queue[taken]]; t != nil {
			tasks = append(tasks, t)
		}
		taken++
	}
	slices.SortFunc(tasks, l.byPriority)
	now := time.Now().UTC()
	l.cfg.Store.View(func(v *store.View) {
		l.homes, l.founders = homesOf(v, tasks), map[*volumes.Company]string{}
		l.notePolicies(v, tasks...)
	})
	var postponed []string
	results := slices.DeleteFunc(l.place(tasks, now), func(r result) bool {
		if r.postponed {
			postponed = append(postponed, r.task.ID)
		}
		return r.postponed
	})
	err := l.propose(ctx, results, now)
	tooLarge := errors.Is(err, store.ErrTooLarge) // many host-mode ports take much of a batch
	if err != nil && !(tooLarge && len(tasks) == 1) {
		for _, r := range results {
			l.untrack(r.task.ID)
		}
		if tooLarge {
			l.batchSize = len(tasks) / 2
			return nil
		}
		return err
	}
	if tooLarge {
		l.cfg.Log.Warn("task cannot be placed", "task", tasks[0].ID, "error", err)
	}
	l.batchSize = min(2*l.batchSize, control.MaxBatch)
	if l.queue = append(l.queue[taken:], postponed...); len(l.queue) == 0 {
		l.queue = nil // release the memory
	}
	l.confirm(results)
	return nil
}

// confirm reverts assignments that are not in the store. The task or its node has changed
// meanwhile, and the event of that change triggers a retry.
func (l *Loop) confirm(results []result) {
	l.cfg.Store.View(func(v *store.View) {
		for _, r := range results {
			id := r.task.ID
			now := v.Task(id)
			delete(l.pending, id)
			if r.reason == "" && now != nil && tasklife.Placed(now) && now.NodeID == r.node {
				continue
			}
			l.untrack(id)
			l.unschedulable[id] = r.task
		}
	})
}

// propose stores the results, except for those that are outdated.
func (l *Loop) propose(ctx context.Context, results []result, at time.Time) error {
	return store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		locator := volumes.NewLocator(tx.View)
		for _, r := range results {
			now := tx.Task(r.task.ID)
			if now == nil || !isPending(now) {
				continue
			}
			if next := r.apply(now, at); next != nil && (r.reason != "" || l.stillOpen(tx.View, locator, now, r.node)) {
				tx.Update(next)
			}
		}
		return nil
	})
}

// apply returns the task with the result, or nil if nothing changes.
func (r result) apply(now *store.Task, at time.Time) *store.Task {
	if r.reason == now.Status.Err && r.reason != "" || now.NodeID != "" && r.reason == "" && now.NodeID != r.node {
		return nil
	}
	next := *now
	if r.reason != "" {
		next.Status.Err = r.reason
		return &next
	}
	next.NodeID, next.GenericResources = r.node, r.generics
	next.Status = swarm.TaskStatus{Timestamp: at, State: swarm.TaskStateAssigned, Message: "scheduler assigned task to node"}
	next.Status.PortStatus.Ports = r.ports
	return &next
}
