package result

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Observation is the state of one service at one time.
type Observation struct {
	Now     time.Time // by the observer's clock, which may differ from the cluster's
	Service swarm.Service
	Current []swarm.Task // of the service's current version
	All     []swarm.Task // of all versions
	Nodes   map[string]*store.Node
	// Update is the reason for the status of the service's update, and Reasons has those of the tasks by ID.
	Update  reasons.Update
	Reasons map[string]reasons.Task
	// othersStart is set while another service of the deploy is starting. This one may need it.
	othersStart bool
	// awaited is the verdict on the service of the deploy that this one waits for, or nil.
	awaited *Verdict
}

// Observe returns the observation of a stored service. The caller adds the nodes.
func Observe(s *store.Service, tasks []*store.Task) Observation {
	o := Observation{Now: time.Now(), Service: s.Service, Update: s.Why(), Reasons: map[string]reasons.Task{}}
	for _, stored := range tasks {
		if stored.OneOff != nil {
			continue
		}
		t := stored.Task
		t.Labels = primary.Labels(s, stored)
		if t.DesiredState, o.Reasons[t.ID] = tasklife.Desired(stored), stored.Why(); tasklife.Sleeps(s, stored) {
			o.Reasons[t.ID] |= reasons.Sleeping
		}
		if o.All = append(o.All, t); stored.SpecVersion == s.SpecVersion && !stored.Reloading() {
			o.Current = append(o.Current, t)
		}
	}
	return o
}

func (o Observation) has(t swarm.Task, some reasons.Task) bool { return o.Reasons[t.ID].Has(some) }

// slotKey identifies a replica by its number, or by its node if the service is global.
type slotKey struct {
	number int
	node   string
}

// slot is a replica with its tasks of the requested version.
type slot struct {
	slotKey
	// tasks begins with the task that represents the replica. The others follow, newest first.
	tasks []swarm.Task
}

func (o Observation) global() bool {
	return o.Service.Spec.Mode.Global != nil || o.Service.Spec.Mode.GlobalJob != nil
}

func (o Observation) job() bool { return o.Service.JobStatus != nil }

// completes reports whether the tasks of the service are meant to finish.
func (o Observation) completes() bool { return o.job() || order.Once(&o.Service.Spec) }

// update returns the status of the service's update, or the zero value if there is none.
func (o Observation) update() swarm.UpdateStatus { return orZero(o.Service.UpdateStatus) }

func (o Observation) updating() bool {
	return o.update().State == swarm.UpdateStateUpdating || o.update().State == swarm.UpdateStateRollbackStarted
}

func (o Observation) rollingBack() bool {
	return slices.Contains([]swarm.UpdateState{
		swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted,
	}, o.update().State)
}

// config returns the settings of the update or rollback.
func (o Observation) config() swarm.UpdateConfig {
	c := orZero(o.Service.Spec.UpdateConfig)
	if o.rollingBack() {
		c = orZero(o.Service.Spec.RollbackConfig)
	}
	c.Monitor = cmp.Or(c.Monitor, defaultMonitor)
	return c
}

func (o Observation) policy() swarm.RestartPolicy {
	p := orZero(o.Service.Spec.TaskTemplate.RestartPolicy)
	p.Condition = order.RestartCondition(&o.Service.Spec, p.Condition)
	return p
}

// slots returns the replicas that have a task, and how many there should be. For a job, only tasks of the given run count.
func (o Observation) slots(run swarm.Version) (slots []slot, want int) {
	nodes := o.eligibleNodes()
	tasks := map[slotKey][]swarm.Task{}
	for _, t := range o.Current {
		key := slotKey{number: t.Slot}
		if o.global() {
			key.node = t.NodeID
		}
		if t.DesiredState != swarm.TaskStateRemove && orZero(t.JobIteration) == run && (!o.global() || nodes[t.NodeID]) {
			tasks[key] = append(tasks[key], t)
		}
	}
	byKey := func(a, b slotKey) int { return cmp.Or(a.number-b.number, cmp.Compare(a.node, b.node)) }
	for _, key := range slices.SortedFunc(maps.Keys(tasks), byKey) {
		slices.SortFunc(tasks[key], func(a, b swarm.Task) int { return cmp.Or(rank(b)-rank(a), b.CreatedAt.Compare(a.CreatedAt)) })
		slots = append(slots, slot{key, tasks[key]})
	}
	return slots, services.Tasks(o.Service.Spec.Mode, len(nodes))
}

// rank prefers the tasks that are wanted. The newest task of a slot may be a successor that was withdrawn, or that has no node yet.
func rank(t swarm.Task) int {
	if !wanted(t) {
		return 0
	}
	return tasklife.Rank(t.Status.State)
}

// eligibleNodes returns the nodes on which a global service should run, or nil for other services.
func (o Observation) eligibleNodes() map[string]bool {
	if !o.global() {
		return nil
	}
	nodes := map[string]bool{}
	rules, err := placement.RulesOf(&o.Service.Spec.TaskTemplate)
	for id, n := range o.Nodes {
		if err == nil && placement.Open(n) && rules.Allow(n) {
			nodes[id] = true
		}
	}
	for _, t := range o.Current {
		if runs(t) { // also on a paused node
			nodes[t.NodeID] = true
		}
	}
	return nodes
}

// outdated returns a task of another version that still serves, or nil.
func (o Observation) outdated() *swarm.Task {
	current := make(map[string]bool, len(o.Current))
	for _, t := range o.Current {
		current[t.ID] = true
	}
	return find(o.All, func(t swarm.Task) bool { return !o.job() && runs(t) && !current[t.ID] })
}

// stopping returns a task that a reachable node has yet to stop, or nil. It leaves out those that the load no longer needs, which
// may serve their last clients for minutes.
func (o Observation) stopping() *swarm.Task {
	return find(o.All, func(t swarm.Task) bool {
		return t.Status.State == swarm.TaskStateRunning && !wanted(t) && t.Labels[label.Scale] == "" && placement.Reached(o.Nodes[t.NodeID])
	})
}

// lacksPrimary says why a service with running replicas has no primary, or returns "".
func (o Observation) lacksPrimary() string {
	with := func(role string) *swarm.Task {
		return find(o.All, func(t swarm.Task) bool { return t.Labels[label.Role] == role })
	}
	t := with(primary.Replica)
	if t == nil || with(primary.Primary) != nil {
		return ""
	}
	return fmt.Sprintf("no task passes the check in %s (%s: %s)", label.Primary, o.name(*t), cmp.Or(t.Labels[label.RoleCheck], "no result"))
}

// name returns a text such as "task web.2 on node1".
func (o Observation) name(t swarm.Task) string {
	name := "task " + o.Service.Spec.Name
	if !o.global() {
		name += fmt.Sprintf(".%d", t.Slot)
	}
	if n := o.Nodes[t.NodeID]; n != nil {
		name += " on " + n.Hostname()
	}
	return name
}

// describe returns the name, state and error of a task.
func (o Observation) describe(t swarm.Task) string {
	text := o.name(t)
	switch t.Status.State {
	case swarm.TaskStateComplete:
		return text + " exited with status 0; a service that runs once needs the restart condition on-failure or none"
	case swarm.TaskStateFailed:
		text += " failed"
	case swarm.TaskStateRejected:
		text += " was rejected"
	default:
		text += " is " + string(t.Status.State)
	}
	if t.Status.Err != "" {
		text += ": " + t.Status.Err
	}
	return text
}

func ended(t swarm.Task) bool { return tasklife.Before(swarm.TaskStateRunning, t.Status.State) }

func endedByItself(t swarm.Task) bool {
	return slices.Contains([]swarm.TaskState{swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected}, t.Status.State)
}

func wanted(t swarm.Task) bool {
	return !ended(t) && tasklife.Before(t.DesiredState, swarm.TaskStateShutdown)
}

func runs(t swarm.Task) bool { return wanted(t) && t.Status.State == swarm.TaskStateRunning }

// find returns the first task that matches, or nil.
func find(tasks []swarm.Task, match func(swarm.Task) bool) *swarm.Task {
	if i := slices.IndexFunc(tasks, match); i >= 0 {
		return new(tasks[i])
	}
	return nil
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
