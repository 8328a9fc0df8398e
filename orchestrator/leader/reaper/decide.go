package reaper

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// defaultLimit is the default number of tasks kept for each slot, as in Swarm.
const defaultLimit = 5

// minHistory leaves people enough time to see why a task ended.
const minHistory = time.Minute

// KeepsFor returns the maximum age of a service's ended tasks. Zero means that only the
// limits of the swarm apply. Errors name the label.
func KeepsFor(s *swarm.ServiceSpec) (time.Duration, error) {
	value, found := s.Labels[label.History]
	if !found {
		return 0, nil
	}
	d, err := time.ParseDuration(value)
	if err != nil || d < minHistory {
		return 0, fmt.Errorf("label %s: %q is not a duration of at least %v, such as 36h", label.History, value, minHistory)
	}
	return d, nil
}

// historyLimit returns how many tasks of a slot are kept. A negative limit in the swarm's
// configuration stands for as many as possible.
func historyLimit(c *store.Cluster) int {
	if c == nil || c.Spec.Orchestration.TaskHistoryRetentionLimit == nil {
		return defaultLimit
	}
	limit := *c.Spec.Orchestration.TaskHistoryRetentionLimit
	if limit < 0 || limit > limits.History {
		return limits.History
	}
	return int(limit)
}

// retention determines which ended tasks are kept.
type retention struct {
	// limit is the number of tasks kept for each slot. A negative limit keeps all.
	limit int
	// age is the maximum age. Zero means no maximum.
	age time.Duration
	now time.Time
}

// forSlots returns the retention for a service with the given number of slots. A large
// service that keeps crashing must not fill the memory of the managers with its history.
func (r retention) forSlots(slots int) retention {
	const least = 2 // the current task and the previous one
	if most := max(least, limits.HistoryOfService/max(slots, 1)); r.limit < 0 || r.limit > most {
		r.limit = most
	}
	return r
}

// deadTasks returns the tasks of one service that can be removed, and when the next one
// will be too old, or zero if none will.
func deadTasks(svc *store.Service, tasks []*store.Task, nodes func(string) *store.Node, keep retention) (dead []*store.Task, again time.Time) {
	// Slots of replicated jobs count from 0. In other services, 0 means that the task has
	// no slot.
	numberedFromZero := svc != nil && svc.Spec.Mode.ReplicatedJob != nil
	type slot struct {
		number int
		node   string
		run    uint64
	}
	oldest := oldestRun(svc, tasks)
	history := map[slot][]*store.Task{}
	var out []*store.Task
	for _, t := range tasks {
		if removable(t, nodes(t.NodeID)) {
			out = append(out, t)
			continue
		}
		if t.OneOff != nil { // it stays until its client has the result
			continue
		}
		s := slot{number: t.Slot}
		if t.Hook() {
			s.number = -1 // all hooks share one history
		} else if t.Slot == 0 && !numberedFromZero {
			s.node = t.NodeID
		}
		if oldest != nil && t.JobIteration != nil {
			s.run = t.JobIteration.Index // each run has its own history
			if s.run < *oldest && !tasklife.Wanted(t) && tasklife.Ended(t) {
				out = append(out, t)
				continue
			}
		}
		history[s] = append(history[s], t)
	}
	keep = keep.forSlots(len(history))
	for _, h := range history {
		beyond, next := keep.expired(h, nodes)
		out, again = append(out, beyond...), control.Earlier(again, next)
	}
	slices.SortFunc(out, func(a, b *store.Task) int { return cmp.Compare(a.ID, b.ID) })
	return out, again
}

// oldestRun returns the first run of a scheduled job whose tasks are kept, or nil if the
// job has no history limit of its own.
func oldestRun(svc *store.Service, tasks []*store.Task) *uint64 {
	if svc == nil || svc.JobStatus == nil {
		return nil
	}
	plan, err := cron.Of(svc.Spec.Labels)
	if err != nil || plan == nil || plan.History < 0 {
		return nil
	}
	now, keep := svc.JobStatus.JobIteration.Index, uint64(plan.History)
	first := max(now-min(now, keep), oldestRunInLimit(tasks))
	return &first
}

// oldestRunInLimit returns the oldest run whose tasks, together with those of all later
// runs, fit into limits.HistoryOfService. The tasks of the last run are always kept.
func oldestRunInLimit(tasks []*store.Task) uint64 {
	runs := map[uint64]int{}
	for _, t := range tasks {
		if t.JobIteration != nil {
			runs[t.JobIteration.Index]++
		}
	}
	kept, first := 0, uint64(0)
	for i, run := range slices.Backward(slices.Sorted(maps.Keys(runs))) {
		if kept += runs[run]; kept > limits.HistoryOfService && i < len(runs)-1 {
			return first
		}
		first = run
	}
	return 0
}

// removable reports whether a task can be removed whatever the history of its slot.
func removable(t *store.Task, n *store.Node) bool {
	if tasklife.Wanted(t) || tasklife.Leased(t) {
		return false
	}
	if !tasklife.Placed(t) {
		return true
	}
	lost := n == nil || n.Status.State == swarm.NodeStateDown
	return t.DesiredState == swarm.TaskStateRemove && (tasklife.Ended(t) || lost)
}

// expired returns the ended tasks of a slot that exceed the limit or the maximum age, and
// when the next one will be too old.
func (r retention) expired(tasks []*store.Task, nodes func(string) *store.Node) (out []*store.Task, again time.Time) {
	if r.age == 0 && (r.limit < 0 || len(tasks) <= r.limit) {
		return nil, time.Time{}
	}
	slices.SortFunc(tasks, func(a, b *store.Task) int {
		return cmp.Or(b.Order().Compare(a.Order()), cmp.Compare(b.ID, a.ID))
	})
	giver := -1 // the container of that task has the files which the next one inherits
	if tasks[0].Inherits != "" {
		giver = slices.IndexFunc(tasks, tasklife.HadProcess)
	}
	if giver == 0 && tasklife.Before(tasks[0].Status.State, swarm.TaskStateRunning) {
		giver = 1 + slices.IndexFunc(tasks[1:], tasklife.HadProcess)
	}
	for i, t := range tasks {
		if i == 0 || i == giver || tasklife.Wanted(t) || tasklife.Leased(t) || !tasklife.Ended(t) && nodes(t.NodeID) != nil {
			continue
		}
		old := t.UpdatedAt.Add(r.age) // set by the clock of a manager, not of the node
		switch {
		case r.limit >= 0 && i >= r.limit, r.age > 0 && !old.After(r.now):
			out = append(out, t)
		case r.age > 0:
			again = control.Earlier(again, old)
		}
	}
	return out, again
}

// deadSpecs returns the versions of a service's template that can be removed together with
// the dead tasks.
func deadSpecs(svc *store.Service, specs []*store.Spec, tasks, dead []*store.Task) []*store.Spec {
	used := map[uint64]bool{}
	for _, t := range tasks {
		if !slices.Contains(dead, t) {
			used[t.SpecVersion] = true
			if t.Reloading() {
				used[t.Reload.From] = true
			}
		}
	}
	var out []*store.Spec
	for _, s := range specs {
		if !used[s.Number] && !mayBeUsed(svc, s) {
			out = append(out, s)
		}
	}
	return out
}

// mayBeUsed reports whether the service may still start tasks of this version.
func mayBeUsed(svc *store.Service, s *store.Spec) bool {
	if svc == nil {
		return false
	}
	return s.Number == svc.SpecVersion || svc.Hold != nil && s.Number == svc.Hold.Serving ||
		svc.PreviousSpec != nil && reflect.DeepEqual(s.Template, svc.PreviousSpec.TaskTemplate)
}
