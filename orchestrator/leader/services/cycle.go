package services

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// servingTimeout is how long a handover waits for nodes that do not know the endpoint
	// of a new task yet, and servingPoll how often it checks.
	servingTimeout = 2 * time.Second
	servingPoll    = 50 * time.Millisecond
)

// snapshot holds everything that the decision about one service depends on.
type snapshot struct {
	id      string
	service *store.Service // nil if it was removed
	tasks   []*store.Task
	specs   []*store.Spec
	nodes   map[string]*store.Node
	// view has the other services, for which a held version may wait.
	view *store.View
	// serving is the result of Config.Serving, or nil.
	serving func(*store.Task) bool
	// failed is Config.Failed.
	failed func(*store.Task) bool
	// verdict is the result of Config.Verdict, or zero. watched is set if there is such a function.
	verdict Verdict
	watched bool
	// maxTasks limits the tasks of the service, whatever its spec asks for. Zero means no
	// limit.
	maxTasks int
	// held is set if service is the version that serves during a hold. Its own update may have been paused.
	held bool
	// renewed is Loop.renewed.
	renewed map[string]time.Time
	// rules keeps parsed rules between cycles. It may be nil.
	rules rulesCache
	now   time.Time
}

// cycle is one reconciliation of a service: the snapshot, and the facts that follow from it. It decides nothing.
type cycle struct {
	snapshot
	template *swarm.TaskSpec
	// hooks and oneOffs hold the tasks of pre-start hooks and of one-off commands. They are not in tasks.
	hooks, oneOffs []*store.Task
	// versions holds the rules of each version of the template, or nil if they cannot be parsed.
	versions map[uint64]*placement.Rules
	// allowCache caches the results of allows, which are the same for all tasks of a version on a node.
	allowCache map[allowKey]bool
	// absences is nil until a task on a node without meshd needs it.
	absences *absence.Survey
}

func newCycle(snap snapshot) *cycle {
	c := &cycle{snapshot: snap, versions: make(map[uint64]*placement.Rules, len(snap.specs)), allowCache: map[allowKey]bool{}}
	c.tasks, c.hooks, c.oneOffs = splitHooks(snap.tasks)
	for _, s := range snap.specs {
		c.versions[s.Number] = snap.rules.of(s)
		if s.Number == snap.service.SpecVersion {
			c.template = &s.Template
		}
	}
	return c
}

// iteration returns the number of the current run of the job.
func (c *cycle) iteration() uint64 {
	if c.service.JobStatus == nil {
		return 0
	}
	return c.service.JobStatus.JobIteration.Index
}

// isCurrent reports whether a task belongs to the current version of the service or, for a
// job, to the current run.
func (c *cycle) isCurrent(t *store.Task) bool {
	if tasklife.IsJob(c.service.Spec.Mode) {
		return t.JobIteration != nil && t.JobIteration.Index == c.iteration()
	}
	return t.SpecVersion == c.service.SpecVersion
}

// keepsOld reports whether tasks of earlier versions are restarted as they are. A paused rollback must not keep what it was to remove.
func (c *cycle) keepsOld() bool {
	u := c.service.UpdateStatus
	return c.held || u != nil && u.State == swarm.UpdateStatePaused && c.service.UpdateVersion == c.service.SpecVersion
}

// targetState returns the desired state of a task that should do its work now.
func (c *cycle) targetState() swarm.TaskState {
	if tasklife.IsJob(c.service.Spec.Mode) {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// runsOnce reports whether label.Once applies.
func (c *cycle) runsOnce() bool { return order.Once(&c.service.Spec) }

// startsOnce reports whether a task that was told to start is never replaced for the loss of its node. See hook.go.
func (c *cycle) startsOnce() bool { return c.runsOnce() || c.isJobWithoutRetry() }

// isJobWithoutRetry reports whether the service is a job with the restart condition none, which forbids a retry.
func (c *cycle) isJobWithoutRetry() bool {
	return tasklife.JobWithoutRetry(c.service.Spec.Mode, c.template)
}

// withKept returns the spec of the service with the mounts of its kept volumes.
func (c *cycle) withKept() *swarm.ServiceSpec {
	return volumes.SpecWithKept(c.service, &c.service.Spec)
}

// stableIP reports whether a new task takes the addresses of its predecessor.
func (c *cycle) stableIP() bool {
	stable, _ := allocator.StableIP(c.service.Spec.Labels) // the API rejects invalid labels
	return stable
}

// startsFirst reports whether the service asks for start-first in the running rollback, or else in updates.
func (c *cycle) startsFirst() bool {
	state := swarm.UpdateStateUpdating
	if s := c.service.UpdateStatus; s != nil {
		state = s.State
	}
	return updateConfig(c.service, state).Order == swarm.UpdateOrderStartFirst
}

// servedEverywhere reports whether clients on every node reach a running task. After
// servingTimeout it returns true anyway.
func (c *cycle) servedEverywhere(t *store.Task, d *decision) bool {
	end := t.UpdatedAt.Add(servingTimeout)
	if c.serving == nil || !end.After(c.now) || c.serving(t) {
		return true
	}
	d.wake(control.Earlier(end, c.now.Add(servingPoll)))
	return false
}

// mayStillRun reports whether a task may be running on a node that will report when it
// ends.
func (c *cycle) mayStillRun(t *store.Task) bool {
	return !tasklife.Ended(t) && tasklife.Placed(t) && placement.Reached(c.nodes[t.NodeID])
}

// stoppingTask returns the newest of the tasks that is being stopped, or nil if there is none.
func (c *cycle) stoppingTask(tasks []*store.Task) *store.Task {
	if i := slices.IndexFunc(tasks, func(t *store.Task) bool { return !tasklife.Wanted(t) && c.mayStillRun(t) }); i >= 0 {
		return tasks[i]
	}
	return nil
}
