package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// stopTimeout is how long a new task waits for its predecessor after that one's grace period, in case its engine hangs.
	stopTimeout = time.Minute
	// stopPoll is the time after which a task that writes data says that it waits for its predecessor.
	stopPoll = 2 * time.Second
	// preparePoll is how often a task that runs once is checked until it is prepared. The loop ignores that event (stage).
	preparePoll = 100 * time.Millisecond
)

// promoteReady starts the tasks that have waited long enough in the desired state ready.
func (c *cycle) promoteReady(slots []*slot, d *decision) {
	for _, s := range slots {
		for _, t := range s.wanted {
			if t.DesiredState != swarm.TaskStateReady || tasklife.In(t, tasklife.Standby) || s.incumbent != nil || s.changing || c.data.bars(t, d) {
				continue
			}
			if c.runsOnce() && tasklife.Before(t.Status.State, swarm.TaskStateReady) {
				if tasklife.Placed(t) {
					d.wake(c.now.Add(preparePoll))
				}
				continue
			}
			if at := c.startAt(s, t); at.After(c.now) {
				d.wake(at)
				c.explainWait(s, t, d)
				continue
			}
			d.steps = append(d.steps, step{update: []*store.Task{toldToStart(t, c.targetState())}})
		}
	}
}

// startAt returns when a task in the desired state ready is started, or checked again: after the restart delay, and after its
// predecessor has stopped. If their data is exclusive, it waits for that without a limit, because they may share a directory across nodes.
func (c *cycle) startAt(s *slot, t *store.Task) time.Time {
	at := c.delayEnd(s, t)
	switch old := c.stoppingTask(s.olderThan(t)); {
	case old == nil:
		return at
	case len(volumes.Exclusive(&c.service.Spec)) > 0:
		return latest(at, c.now.Add(stopPoll))
	default:
		return latest(at, latest(t.CreatedAt, old.UpdatedAt).Add(c.gracePeriod(old)).Add(stopTimeout))
	}
}

// delayEnd returns when the restart delay of a task has passed.
func (c *cycle) delayEnd(s *slot, t *store.Task) time.Time {
	if older := s.olderThan(t); len(older) > 0 {
		return t.CreatedAt.Add(c.restartDelay(t, older[0]))
	}
	return t.CreatedAt
}

// stoppingTask returns the newest of the tasks that is being stopped, or nil if there is none.
func (c *cycle) stoppingTask(tasks []*store.Task) *store.Task {
	if i := slices.IndexFunc(tasks, func(t *store.Task) bool { return !tasklife.Wanted(t) && c.mayStillRun(t) }); i >= 0 {
		return tasks[i]
	}
	return nil
}

// gracePeriod returns how long a task may take to stop, or zero if its template does not say.
func (c *cycle) gracePeriod(t *store.Task) time.Duration {
	for _, s := range c.specs {
		if spec := s.Template.ContainerSpec; s.Number == t.SpecVersion && spec != nil && spec.StopGracePeriod != nil {
			return *spec.StopGracePeriod
		}
	}
	return 0
}

// explainWait names the predecessor in the status of a task that writes data. The node replaces the status when it starts the task.
func (c *cycle) explainWait(s *slot, t *store.Task, d *decision) {
	old := c.stoppingTask(s.olderThan(t))
	if old == nil || tasklife.Problem(t.Status) != "" || len(volumes.Writable(c.template)) == 0 {
		return
	}
	if t.Status.State != swarm.TaskStateReady || c.now.Sub(old.UpdatedAt) < stopPoll {
		d.wake(c.now.Add(stopPoll))
		return
	}
	next := *t
	next.Status.Err = tasklife.WaitingFor + old.ID + " to stop on node " + c.nodes[old.NodeID].Hostname()
	d.steps = append(d.steps, step{update: []*store.Task{&next}})
}
