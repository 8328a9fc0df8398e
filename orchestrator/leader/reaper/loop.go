package reaper

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Config holds the dependencies of the loop.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Log      *slog.Logger
}

// Loop is the reaper. It runs on the leader.
type Loop struct {
	cfg Config
	// dirty holds the services to check, and nodes the nodes that changed. allDirty is set
	// if every service must be checked.
	dirty    map[string]bool
	nodes    map[string]bool
	allDirty bool
	pace     control.Pace
	// expiry holds the time at which the next task of a service will be too old.
	expiry map[string]time.Time
}

// New returns a reaper.
func New(cfg Config) *Loop { return &Loop{cfg: cfg} }

// Run removes objects until ctx is done.
func (l *Loop) Run(ctx context.Context) error {
	return control.Run(ctx, l.cfg.Store, l.cfg.Log.With("loop", "reaper"), l)
}

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.dirty, l.nodes, l.allDirty, l.pace = map[string]bool{}, map[string]bool{}, true, control.Pace{}
	l.expiry = map[string]time.Time{}
	for t := range v.EachTask() { // here and not in a round, which would block writes meanwhile
		l.dirty[t.ServiceID] = true
		if t.Attached() {
			l.nodes[t.NodeID] = true
		}
	}
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Cluster:
		old, _ := e.Old.(*store.Cluster)
		l.allDirty = l.allDirty || historyLimit(old) != historyLimit(o)
	case *store.Service:
		l.dirty[o.ID] = true
	case *store.Task:
		old, _ := e.Old.(*store.Task)
		if old == nil || old.DesiredState != o.DesiredState || (old.Status.State != o.Status.State || old.Lease != o.Lease) && mayAllowRemoval(o) {
			l.dirty[o.ServiceID] = true
		}
	case *store.Spec:
		l.dirty[o.ServiceID] = true
	case *store.Node:
		l.nodes[o.ID] = true
	}
}

// mayAllowRemoval reports whether the new state of a task may allow the removal of a task.
// While a task is starting it does not, and checking the whole service is expensive.
func mayAllowRemoval(t *store.Task) bool { return tasklife.Ended(t) || !tasklife.Wanted(t) }

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	if err := l.removeAttachments(ctx); err != nil {
		return time.Time{}, err
	}
	l.cfg.Store.View(l.markServices)
	now := time.Now()
	for id, at := range l.expiry {
		if !at.After(now) {
			l.dirty[id] = true
			delete(l.expiry, id)
		}
	}
	due, again := l.pace.Due(l.dirty, now)
	for len(due) > 0 {
		if err := l.batch(ctx, due, now); err != nil {
			return time.Time{}, err
		}
	}
	for _, at := range l.expiry {
		again = control.Earlier(again, at)
	}
	return again, nil
}

// markServices marks the services that are affected by changes of nodes or of the cluster.
func (l *Loop) markServices(v *store.View) {
	if l.allDirty {
		for _, s := range v.Services() {
			l.dirty[s.ID] = true
		}
		l.allDirty = false
	}
	for id := range l.nodes {
		for _, t := range v.TasksOnNode(id) {
			l.dirty[t.ServiceID] = true
		}
	}
	clear(l.nodes)
}

// batch cleans up services that are due until the batch is full, or MaxChecked tasks were checked. A service that did not fit
// completely stays due.
func (l *Loop) batch(ctx context.Context, due map[string]bool, now time.Time) error {
	type result struct {
		tasks int
		again time.Time
	}
	results := map[string]result{}
	err := store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		clear(results)
		limit, checked := historyLimit(tx.Cluster()), 0
		for _, id := range slices.Sorted(maps.Keys(due)) {
			if checked >= control.MaxChecked {
				break
			}
			tasks := tx.TasksOfService(id)
			checked += len(tasks)
			again, complete := cleanService(tx, id, tasks, retention{limit: limit, now: now})
			if !complete {
				break
			}
			results[id] = result{len(tasks), again}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for id, r := range results {
		delete(due, id)
		delete(l.dirty, id)
		l.pace.Reconciled(id, r.tasks, time.Now())
		if delete(l.expiry, id); !r.again.IsZero() {
			l.expiry[id] = r.again
		}
	}
	return nil
}

// cleanService removes what it can of one service. again is the time of the next check if
// nothing changes. complete is false if the batch was full before.
func cleanService(tx *store.Tx, id string, tasks []*store.Task, keep retention) (again time.Time, complete bool) {
	svc := tx.Service(id)
	if svc != nil {
		keep.age, _ = KeepsFor(&svc.Spec) // the API rejects invalid labels
	}
	dead, again := deadTasks(svc, tasks, tx.Node, keep)
	for _, t := range dead {
		if tx.Len() >= control.MaxBatch {
			return again, false
		}
		tx.Remove(t)
	}
	if id == "" {
		return again, true // standalone tasks have no specs
	}
	for _, s := range deadSpecs(svc, tx.SpecsOf(id), tasks, dead) {
		if tx.Len() >= control.MaxBatch {
			return again, false
		}
		tx.Remove(s)
	}
	return again, true
}
