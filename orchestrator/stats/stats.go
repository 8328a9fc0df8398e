// Package stats collects cluster metrics. It counts nodes, services and tasks, and measures how long tasks take to
// start.
//
// A cluster may have 100,000 tasks, so a [Recorder] does not read all of them for each report. It follows the changes
// of the store and keeps the task counts up to date. There are far fewer nodes and services, so it reads those from the
// store.
package stats

import (
	"maps"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/stats/histogram"
	"github.com/meshd/meshd/orchestrator/store"
)

// Stats describes the cluster at one moment.
type Stats struct {
	Nodes    []*store.Node
	Services []Service
	// Tasks contains the number of tasks by state, including those that have ended and are still in the history.
	Tasks map[swarm.TaskState]int
	// Pending is the number of tasks that should run but have no node yet, and PendingSince the time when the oldest of them was created,
	// or zero if there is none.
	Pending      int
	PendingSince time.Time
	// Scheduling and Start measure the time from the creation of a task until it has a node, and until it runs.
	Scheduling, Start histogram.Snapshot
}

// Service describes the tasks of a service.
type Service struct {
	Name string
	// Wanted is the number of tasks that should run now. A finished job and a sleeping service want none.
	Wanted, Running int
	// Failures counts the tasks that failed or were rejected, since this manager started or the service last had no tasks.
	Failures uint64
	// Update is the state of the last update, or empty if there was none.
	Update swarm.UpdateState
}

// Stats returns the current numbers.
func (r *Recorder) Stats() Stats {
	out := Stats{Scheduling: r.scheduling.Snapshot(), Start: r.start.Snapshot()}
	var services []*store.Service
	r.store.View(func(v *store.View) {
		out.Nodes, services = v.Nodes(), v.Services()
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	out.Tasks, out.Pending = maps.Clone(r.tasks.states), len(r.tasks.pending)
	for _, since := range r.tasks.pending {
		if out.PendingSince.IsZero() || since.Before(out.PendingSince) {
			out.PendingSince = since
		}
	}
	out.Services = make([]Service, 0, len(services))
	for _, s := range services {
		out.Services = append(out.Services, describe(s, r.tasks.services[s.ID]))
	}
	return out
}

func describe(s *store.Service, n *serviceTasks) Service {
	out := Service{Name: s.Spec.Name}
	if n != nil {
		out.Wanted, out.Running, out.Failures = n.wanted, n.running, n.failures
	}
	if m := s.Spec.Mode.Replicated; m != nil && m.Replicas != nil && !order.Once(&s.Spec) {
		out.Wanted = int(*m.Replicas) // tasks may be missing, for example because of a quota
	}
	if s.Asleep() {
		out.Wanted = 0
	}
	if s.UpdateStatus != nil {
		out.Update = s.UpdateStatus.State
	}
	return out
}
