package services

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Config holds the dependencies of the loop.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Log      *slog.Logger
	// Serving returns a function that reports whether all nodes with clients of a running
	// task know its endpoint. If it is nil, every running task counts as known.
	Serving func(v *store.View) func(*store.Task) bool
	// Failed reports whether there is evidence that a task on a node without meshd does not serve. It may be nil.
	Failed func(*store.Task) bool
	// Verdict returns the verdict on an update that is Judged. It is called in a transaction, and may be nil.
	Verdict func(*store.Service) Verdict
}

// Loop is the service orchestrator. It runs on the leader.
type Loop struct {
	cfg Config
	// dirty holds the services to reconcile, nodes the nodes that changed, and wake the
	// services to reconcile at a given time.
	dirty map[string]bool
	nodes map[string]bool
	wake  map[string]time.Time
	pace  control.Pace
	quota *quota
	// limited holds the services that the quota keeps from having all their tasks.
	limited map[string]bool
	rules   rulesCache
	// held has the services whose new version waits, with the IDs of the services that they wait for.
	held map[string][]string
	// volumes holds the names of the volumes that have changed, or whose owners have.
	volumes map[string]bool
	// renewed has the time of the last renewal of each one-off command, by task ID.
	renewed map[string]time.Time
}

// New returns a service orchestrator.
func New(cfg Config) *Loop { return &Loop{cfg: cfg} }

// Run reconciles services until ctx is done.
func (l *Loop) Run(ctx context.Context) error {
	return control.Run(ctx, l.cfg.Store, l.cfg.Log.With("loop", "services"), l)
}

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.dirty, l.nodes, l.wake = map[string]bool{}, map[string]bool{}, map[string]time.Time{}
	l.pace = control.Pace{}
	l.quota, l.limited = newQuota(limits.Tasks(v.Cluster())), map[string]bool{}
	l.rules, l.held, l.volumes = rulesCache{}, map[string][]string{}, map[string]bool{}
	for _, s := range v.Services() {
		l.dirty[s.ID] = true
		l.quota.set(s.ID, replicatedTasks(s))
	}
	l.renewed = map[string]time.Time{}
	for t := range v.EachTask() {
		l.observeOneOff(store.Event{New: t})
		l.dirty[t.ServiceID] = true
	}
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Cluster:
		if limit := limits.Tasks(o); limit != l.quota.limit {
			l.quota.limit, l.quota.cached = limit, 0
			maps.Copy(l.dirty, l.limited)
		}
	case *store.Service:
		l.dirty[o.ID] = true
		for _, m := range volumes.OwnedBy(o, &o.Spec.TaskTemplate) {
			l.volumes[m.Source] = true
		}
		asked := 0
		if e.New != nil {
			asked = replicatedTasks(o)
		}
		if l.quota.set(o.ID, asked) {
			maps.Copy(l.dirty, l.limited)
		}
	case *store.Task:
		l.observeOneOff(e)
		old, _ := e.Old.(*store.Task)
		if e.New == nil || old == nil || stage(old) != stage(o) || stuck(old) != stuck(o) || old.Standby != o.Standby || needsStopFirst(o) ||
			old.DesiredState != o.DesiredState || old.NodeID != o.NodeID || old.MovesTo != o.MovesTo || old.Stranded != o.Stranded ||
			old.Displaced != o.Displaced || old.Finishing != o.Finishing || tasklife.Ailing(old) || tasklife.Ailing(o) ||
			old.Reloading() != o.Reloading() || tasklife.Unhealthy(o) || old.Claim != o.Claim || old.UpdatedAt.After(o.UpdatedAt) {
			l.dirty[o.ServiceID] = true
		}
	case *store.Deploy:
		for id := range l.held {
			l.dirty[id] = true
		}
	case *store.Node:
		l.nodes[o.ID] = true
	case *store.Volume, *store.VolumeOp:
		l.observeVolumes(e)
	case *store.Spec:
		if old, _ := e.Old.(*store.Spec); old != nil {
			delete(l.rules, old)
		}
	}
}

// replicatedTasks returns how many tasks of a service count towards the quota. Global
// services are exempt, because a node that joins must get their tasks.
func replicatedTasks(s *store.Service) int { return Tasks(s.Spec.Mode, 0) }

// checkQuota records whether the quota limits a service, and logs a warning when that
// begins.
func (l *Loop) checkQuota(id string, s *store.Service) {
	requested, allowed := l.quota.requested[id], l.quota.perService()
	if s == nil || requested <= allowed {
		delete(l.limited, id)
		return
	}
	if !l.limited[id] {
		l.cfg.Log.Warn("service limited by the task quota", "service", s.Spec.Name, "tasks", requested, "most", allowed,
			"all services", l.quota.limit)
	}
	l.limited[id] = true
}

// stage returns the part of a task's state that decisions depend on. A task passes through
// four more states between its assignment and its start, and each would cause a
// reconciliation of the whole service.
func stage(t *store.Task) swarm.TaskState {
	switch {
	case !tasklife.Placed(t):
		return swarm.TaskStateNew
	case t.Status.State == swarm.TaskStateReady &&
		(tasklife.In(t, tasklife.Waiting) || t.Failures > 1 || t.Hook() && t.DesiredState == swarm.TaskStateReady):
	case tasklife.Before(t.Status.State, swarm.TaskStateRunning):
		return swarm.TaskStateAssigned
	}
	return t.Status.State
}

// stuck reports whether a task lacks addresses or a node.
func stuck(t *store.Task) bool { return !tasklife.Placed(t) && t.Status.Err != "" }

// unschedulable reports whether the scheduler found no node for a task.
func unschedulable(t *store.Task) bool {
	return t.Status.State == swarm.TaskStatePending && t.Status.Err != ""
}

// tooLargeRetry is the delay before a service is tried again if a single change of it does
// not fit into a batch.
const tooLargeRetry = time.Minute

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	now := time.Now()
	for id, at := range l.wake {
		if !at.After(now) {
			l.dirty[id] = true
			delete(l.wake, id)
		}
	}
	l.markAffected()
	l.cfg.Store.View(l.markMisplaced)
	l.markDependents()
	delete(l.dirty, "") // standalone tasks are not managed here
	due, again := l.pace.Due(l.dirty, now)
	size := control.MaxBatch
	for len(due) > 0 {
		last, err := l.batch(ctx, due, size)
		switch {
		case errors.Is(err, store.ErrTooLarge) && size > 1: // specs and long restart histories take much of a batch
			size /= 2
			continue
		case errors.Is(err, store.ErrTooLarge):
			delete(due, last)
			delete(l.dirty, last)
			l.wake[last] = now.Add(tooLargeRetry)
			l.cfg.Log.Warn("service change too large, will retry", "service", last, "error", err)
		case err != nil:
			return time.Time{}, err
		}
		size = min(2*size, control.MaxBatch)
	}
	for _, at := range l.wake {
		again = control.Earlier(again, at)
	}
	return again, nil
}

// markAffected marks the services that changes of nodes affect: those with tasks on the
// nodes, and global ones.
func (l *Loop) markAffected() {
	if len(l.nodes) == 0 {
		return
	}
	l.cfg.Store.View(func(v *store.View) {
		for id := range l.nodes {
			for _, t := range v.TasksOnNode(id) {
				l.dirty[t.ServiceID] = true
			}
		}
		for _, s := range v.Services() {
			if s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
				l.dirty[s.ID] = true
			}
		}
	})
	clear(l.nodes)
}

// markDependents marks the services that wait for one that has changed.
func (l *Loop) markDependents() {
	for id, awaited := range l.held {
		if slices.ContainsFunc(awaited, func(other string) bool { return l.dirty[other] }) {
			l.dirty[id] = true
		}
	}
}

// result is the outcome of reconciling one service.
type result struct {
	service *store.Service // nil if it was removed
	tasks   int
	wakeAt  time.Time
	// full is set if the changes did not all fit into the batch.
	full   bool
	awaits []string
}

// batch reconciles services that are due until the batch has size changes, or MaxChecked tasks were checked. The changes come
// back as events, which mark a service again if its changes did not all fit. last is the
// service that filled the batch.
func (l *Loop) batch(ctx context.Context, due map[string]bool, size int) (last string, err error) {
	var results map[string]result
	err = store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		results = map[string]result{}
		nodes := make(map[string]*store.Node)
		for _, n := range tx.Nodes() {
			nodes[n.ID] = n
		}
		var serving func(*store.Task) bool
		if l.cfg.Serving != nil {
			serving = l.cfg.Serving(tx.View)
		}
		checked := 0
		for _, id := range slices.Sorted(maps.Keys(due)) {
			if tx.Len() >= size || checked >= control.MaxChecked {
				break
			}
			tasks, service := tx.TasksOfService(id), tx.Service(id)
			checked += len(tasks)
			d := decide(snapshot{
				id: id, service: service, tasks: tasks, specs: tx.SpecsOf(id), nodes: nodes, serving: serving, failed: l.cfg.Failed,
				maxTasks: l.quota.perService(), rules: l.rules, now: time.Now().UTC(),
				view: tx.View, renewed: l.renewed, verdict: l.verdict(service), watched: l.cfg.Verdict != nil,
			})
			last = id
			results[id] = result{service, len(tasks), d.wakeAt, d.full(), d.awaits}
			apply(tx, d, size)
		}
		return nil
	})
	if err != nil {
		return last, err
	}
	for id, s := range results {
		delete(due, id)
		delete(l.dirty, id)
		delete(l.wake, id)
		delete(l.held, id)
		if s.service != nil && order.Waits(s.service) {
			l.held[id] = s.awaits
		}
		if s.service == nil && s.full {
			continue // its remaining tasks are removed in the next batch
		}
		l.pace.Reconciled(id, s.tasks, time.Now())
		l.checkQuota(id, s.service)
		if !s.wakeAt.IsZero() {
			l.wake[id] = s.wakeAt
		}
	}
	return last, nil
}

func (l *Loop) verdict(s *store.Service) Verdict {
	if s == nil || l.cfg.Verdict == nil || !Judged(s) {
		return Verdict{}
	}
	return l.cfg.Verdict(s)
}

func apply(tx *store.Tx, d decision, size int) {
	if d.spec != nil {
		tx.Create(d.spec)
	}
	if d.service != nil {
		tx.Update(d.service)
	}
	changed := map[string]*store.Task{}
	for _, st := range d.steps {
		if tx.Len()+len(changed) >= size {
			break
		}
		for _, t := range st.update {
			// If a decision both starts a task and shuts it down, the later state wins.
			if old := changed[t.ID]; old == nil || tasklife.Before(old.DesiredState, t.DesiredState) {
				changed[t.ID] = t
			}
		}
		if st.create != nil {
			tx.Create(st.create)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(changed)) {
		tx.Update(changed[id])
	}
}
