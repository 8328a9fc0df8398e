package stats

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// taskCounts counts the tasks of services. Containers that users attach to networks do not count.
type taskCounts struct {
	states map[swarm.TaskState]int
	// services contains the services that have tasks, by ID.
	services map[string]*serviceTasks
	// pending contains the time of creation of each task that should run but has no node yet, by ID.
	pending map[string]time.Time
}

// serviceTasks counts the tasks of one service.
type serviceTasks struct {
	all, wanted, running int
	failures             uint64
}

func newTaskCounts() taskCounts {
	return taskCounts{states: map[swarm.TaskState]int{}, services: map[string]*serviceTasks{}, pending: map[string]time.Time{}}
}

// replace counts next instead of old, which are versions of the same task. Old is nil for a new task, and next is nil for a removed one.
func (c *taskCounts) replace(old, next *store.Task) {
	if next != nil {
		c.add(next, 1) // first, since a service without tasks loses its failures
	}
	if old != nil {
		c.add(old, -1)
		delete(c.pending, old.ID)
	}
	if next != nil && isPending(next) {
		c.pending[next.ID] = next.CreatedAt
	}
}

func (c *taskCounts) add(t *store.Task, n int) {
	if t.Attached() {
		return
	}
	if c.states[t.Status.State] += n; c.states[t.Status.State] == 0 {
		delete(c.states, t.Status.State)
	}
	s := c.services[t.ServiceID]
	if s == nil {
		s = &serviceTasks{}
		c.services[t.ServiceID] = s
	}
	s.all += n
	if tasklife.Wanted(t) && !t.Hook() {
		s.wanted += n
		if t.Status.State == swarm.TaskStateRunning {
			s.running += n
		}
	}
	if s.all == 0 {
		delete(c.services, t.ServiceID)
	}
}

// keepFailures copies the failures of services, which do not follow from the current tasks.
func (c *taskCounts) keepFailures(from taskCounts) {
	for id, s := range c.services {
		if before := from.services[id]; before != nil {
			s.failures = before.failures
		}
	}
}

// isPending reports whether a task should run but has no node yet.
func isPending(t *store.Task) bool {
	return !t.Attached() && tasklife.Wanted(t) && !tasklife.Placed(t)
}
