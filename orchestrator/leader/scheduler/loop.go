package scheduler

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Config holds the dependencies of the loop.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Log      *slog.Logger
}

// Loop is the scheduler. It runs on the leader.
type Loop struct {
	cfg     Config
	nodes   map[string]*node
	indexes *indexes
	// tasks holds the tasks that are counted on a node.
	tasks        map[string]assignment
	specs        map[version]*store.Spec
	reservations map[version]*reservation
	// services holds the published ports of all services.
	services map[string]publishedPorts
	grants   []*store.Stack
	// underPolicy holds the versions that need a node which enforces network policy, as of their last batch.
	underPolicy map[version]bool
	// defaultLog is the log driver of tasks that name none, or nil.
	defaultLog *swarm.Driver
	// pending holds the tasks to place. queue holds their IDs in order of arrival, and may
	// contain IDs that are no longer pending. unschedulable holds the tasks for which no
	// node qualified.
	pending       map[string]*store.Task
	queue         []string
	unschedulable map[string]*store.Task
	// priorities holds those of the pending tasks that go before others.
	priorities map[string]priority
	// unplaced holds the services with a task that lacks its reservation, and pins those tasks for which a node holds room.
	unplaced   map[string]bool
	pins       map[string]*pin
	rejections rejections
	// sole caches soleNode.
	sole map[version]*node
	// homes holds where the data of the tasks in the current batch is, by task ID.
	homes map[string]home
	// founders holds the service of each company that has got a node in the current batch.
	founders map[*volumes.Company]string
	mover    *mover
	// recheckAt is when waiting tasks are tried again, for example since the age of a backup in an error is no longer true, or zero.
	recheckAt time.Time
	// reportsDue is when a node that has returned will have told which of its tasks still run.
	reportsDue time.Time
	// batchSize is the maximum number of tasks in the next batch.
	batchSize int
	// retryUnschedulable is set when a change may help unschedulable tasks.
	retryUnschedulable bool
	// retryAt is the earliest time of the next retry.
	retryAt time.Time
	balance balance
}

// assignment records the node of a task and what the task uses there.
type assignment struct {
	usage
	node *node
}

// New returns a scheduler.
func New(cfg Config) *Loop {
	cfg.Log = cfg.Log.With("loop", "scheduler")
	return &Loop{cfg: cfg}
}

// Run schedules tasks until ctx is done.
func (l *Loop) Run(ctx context.Context) error {
	return control.Run(ctx, l.cfg.Store, l.cfg.Log, l)
}

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	services, tasks := v.Services(), v.Tasks()
	l.nodes, l.indexes, l.tasks = map[string]*node{}, newIndexes(), make(map[string]assignment, len(tasks))
	l.specs, l.reservations = make(map[version]*store.Spec, len(services)), make(map[version]*reservation, len(services))
	l.services, l.grants = make(map[string]publishedPorts, len(services)), v.Stacks()
	l.pending, l.unschedulable, l.queue = map[string]*store.Task{}, map[string]*store.Task{}, nil
	l.priorities, l.unplaced, l.pins, l.rejections = map[string]priority{}, map[string]bool{}, map[string]*pin{}, rejections{}
	l.balance, l.sole, l.batchSize = newBalance(), map[version]*node{}, control.MaxBatch
	l.underPolicy = map[version]bool{}
	if c := v.Cluster(); c != nil {
		l.defaultLog = c.Spec.TaskDefaults.LogDriver
	}
	for _, n := range v.Nodes() {
		l.nodes[n.ID] = newNode(n)
	}
	for _, s := range services {
		l.observeService(s)
		for _, spec := range v.SpecsOf(s.ID) {
			l.specs[version{s.ID, spec.Number}] = spec
		}
	}
	for _, t := range tasks {
		if spec := v.Spec(t.ServiceID, t.SpecVersion); spec != nil {
			l.specs[versionOf(t)] = spec // needed for tasks of removed services, too
		}
		l.observeTask(nil, t)
		l.observeUnplaced(t)
		l.balance.observeTask(t, false)
	}
	for _, t := range tasks {
		l.observeSuccessor(t, false)
	}
	for _, n := range l.nodes {
		l.indexes.all.update(n, false) // not before, because each task would move its node
	}
	l.retryUnschedulable, l.mover = true, newMover(l, v)
	slices.SortFunc(l.queue, func(a, b string) int { return byVersion(l.pending[a], l.pending[b]) })
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	gone := e.New == nil
	l.mover.observe(e)
	switch o := e.Object().(type) {
	case *store.Node:
		l.observeNode(o, gone)
	case *store.Cluster:
		l.defaultLog, l.retryUnschedulable = o.Spec.TaskDefaults.LogDriver, true
	case *store.Volume, *store.VolumeOp, *store.Repository:
		l.retryUnschedulable = true
	case *store.Stack:
		l.retryUnschedulable = true
		if l.grants = slices.DeleteFunc(l.grants, func(s *store.Stack) bool { return s.Name == o.Name }); !gone {
			l.grants = append(l.grants, o)
		}
	case *store.Network:
		l.retryUnderPolicy()
	case *store.Spec:
		v := version{o.ServiceID, o.Number}
		if l.specs[v] = o; gone {
			delete(l.specs, v)
			delete(l.underPolicy, v)
			delete(l.reservations, v)
			delete(l.rejections, v)
			delete(l.sole, v)
			l.indexes.forget(v)
		}
	case *store.Service:
		l.retryUnderPolicy()
		if l.observeService(o); gone {
			delete(l.services, o.ID)
			l.balance.forget(o.ID)
		}
	case *store.Task:
		l.balance.observeTask(o, gone)
		l.observeSuccessor(o, gone)
		if old, _ := e.Old.(*store.Task); gone {
			l.forget(o.ID)
		} else {
			l.observeTask(old, o)
		}
		l.observeUnplaced(o)
	}
}

func (l *Loop) observeNode(o *store.Node, gone bool) {
	l.retryUnschedulable = true
	clear(l.sole)
	n := l.nodes[o.ID]
	l.balance.nodesChanged = true
	l.balance.nodeOpened = l.balance.nodeOpened ||
		placement.Open(o) && (n == nil || !placement.Open(n.Node) || !maps.Equal(n.Spec.Labels, o.Spec.Labels))
	switch {
	case n == nil:
		n = newNode(o)
		l.nodes[o.ID] = n
	default:
		l.expectReports(n, o)
		n.Node = o
	}
	if gone {
		delete(l.nodes, o.ID)
	}
	l.indexes.each(func(ix *nodeIndex) { ix.update(n, gone) })
}

func (l *Loop) observeService(s *store.Service) {
	l.services[s.ID] = publishedPortsOf(s)
	l.balance.observeService(s)
	l.retryUnschedulable = l.retryUnschedulable || volumes.Has(s) // its label or its replicas decide where they belong
}

func (l *Loop) observeTask(old, t *store.Task) {
	if tasklife.Failed(t) && (old == nil || !tasklife.Failed(old)) {
		if n := l.nodes[t.NodeID]; n != nil {
			n.recordFailure(versionOf(t), t.UpdatedAt)
		}
	}
	if old != nil && old.MovesTo != t.MovesTo && l.nodes[old.MovesTo] != nil { // the move was given up
		delete(l.rejections[versionOf(t)], t.Slot)
		for range maxFailures {
			l.nodes[old.MovesTo].recordFailure(versionOf(t), t.UpdatedAt)
		}
	}
	if old == nil || old.Status.State != t.Status.State {
		l.rejections.observe(t)
	}
	if isPending(t) {
		if waiting := l.unschedulable[t.ID]; waiting != nil {
			l.retryUnschedulable = l.retryUnschedulable || waiting.InPlace != t.InPlace
			l.unschedulable[t.ID] = t // the current version, for the next retry
			return
		}
		l.enqueue(t)
		return
	}
	delete(l.pending, t.ID)
	delete(l.unschedulable, t.ID)
	if t.NodeID == "" || tasklife.Ended(t) || !tasklife.Placed(t) {
		l.forget(t.ID)
		return
	}
	l.track(t)
}

// enqueue adds a task to those to place.
func (l *Loop) enqueue(t *store.Task) {
	if l.pending[t.ID] == nil {
		l.queue = append(l.queue, t.ID)
	}
	l.pending[t.ID] = t
}

// isPending reports whether a task has to be placed.
func isPending(t *store.Task) bool {
	return t.Status.State == swarm.TaskStatePending && tasklife.Wanted(t)
}

func versionOf(t *store.Task) version { return version{t.ServiceID, t.SpecVersion} }

// reservationOf returns what each task of a version reserves.
func (l *Loop) reservationOf(v version) *reservation {
	s := l.reservations[v]
	if s != nil {
		return s
	}
	s = &reservation{version: v}
	spec := l.specs[v]
	if spec == nil {
		return s
	}
	s.amount = amountOf(reservedBy(&spec.Template))
	l.reservations[v] = s
	return s
}

// track counts a task on its node.
func (l *Loop) track(t *store.Task) {
	n, before := l.nodes[t.NodeID], l.tasks[t.ID]
	if before.node != nil && before.node != n {
		l.untrack(t.ID)
		before = assignment{}
	}
	if n == nil {
		return
	}
	u := usage{reservation: l.reservationOf(versionOf(t)), active: tasklife.Wanted(t), successor: before.successor}
	if before.node == nil {
		ports := portsOf(t.Status.PortStatus.Ports)
		if len(ports) == 0 { // placed by an earlier version of meshd
			ports = portsOf(l.hostPortsOf(versionOf(t)))
		}
		u.exclusive = exclusiveOf(t.GenericResources, ports)
	} else {
		if before.active == u.active && before.version == u.version {
			return
		}
		u.exclusive = before.exclusive // a task keeps its exclusive resources
		n.add(t.ID, before.usage, -1)
		l.retryUnschedulable = l.retryUnschedulable || before.active && !u.active
	}
	l.add(t.ID, n, u)
}

func (l *Loop) add(id string, n *node, u usage) {
	n.add(id, u, 1)
	l.tasks[id] = assignment{u, n}
	l.reindex(n)
}

func (l *Loop) reindex(n *node) { l.indexes.each(func(ix *nodeIndex) { ix.refresh(n) }) }

// untrack removes a task from its node, and reports whether it was on one.
func (l *Loop) untrack(id string) bool {
	e := l.tasks[id]
	if e.node == nil {
		return false
	}
	delete(l.tasks, id)
	e.node.add(id, e.usage, -1)
	l.reindex(e.node)
	return true
}

func (l *Loop) forget(id string) {
	delete(l.pending, id)
	delete(l.unschedulable, id)
	l.retryUnschedulable = l.untrack(id) || l.retryUnschedulable
}
