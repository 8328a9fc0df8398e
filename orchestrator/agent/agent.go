package agent

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Agent runs the tasks of a node.
type Agent struct {
	cfg       Config
	log       *slog.Logger
	cluster   *clusterView
	reports   *reports
	managers  *managerPool
	leases    *leases
	inventory *inventory
	saves     chan struct{}
	prunes    chan struct{}
	desc      swarm.NodeDescription // set before the first worker starts
	attaching *attachCalls
	// described is the newest description, which the current session has sent or the next one will.
	described atomic.Pointer[swarm.NodeDescription]
	// fresh is set if the session restarts because described has just changed.
	fresh atomic.Bool
	// accepted is set once there has been a session.
	accepted atomic.Bool
	// stopping is set once the machine is about to shut down.
	stopping atomic.Bool
	restart  chan struct{}
	// adopted is closed when there are workers for all saved assignments.
	adopted chan struct{}
	// claiming is held from the check that a task's volumes are free until the task is starting. It is taken before mu.
	claiming sync.Mutex
	// viewing is held from reading a view until it is passed on, so that an older view cannot overtake a newer one.
	viewing sync.Mutex

	mu      sync.Mutex
	workers map[string]*worker
	orphans map[string]Container // containers without an assignment, by task ID
	group   sync.WaitGroup       // the workers
}

// New returns an agent that does nothing until Run.
func New(cfg Config) *Agent {
	cfg = cfg.withDefaults()
	return &Agent{
		cfg: cfg, log: cfg.Logger,
		cluster: newClusterView(nil, 0), reports: newReports(), managers: newManagerPool(cfg.Managers),
		attaching: newAttachCalls(), leases: newLeases(cfg.Guard), inventory: newInventory(),
		adopted: make(chan struct{}),
		restart: make(chan struct{}, 1), saves: make(chan struct{}, 1), prunes: make(chan struct{}, 1),
		workers: map[string]*worker{}, orphans: map[string]Container{},
	}
}

// Announce sends the managers a new description of this node. It restarts the session.
func (a *Agent) Announce() { tick.Wake(a.restart) }

// Run adopts the containers of an earlier agent and runs tasks until ctx ends. It does not stop
// the containers.
func (a *Agent) Run(ctx context.Context) error {
	containers, err := a.adopt(ctx)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	saved, err := load(a.cfg.StateDir)
	if err != nil {
		a.log.Error("cannot load saved assignments", "error", err)
	}
	if err := a.leases.load(); err != nil {
		a.log.Error("cannot load the leases of fenced tasks", "error", err)
	}
	a.cluster = newClusterView(saved.Assignments, saved.Index)
	for _, c := range containers {
		a.orphans[c.TaskID] = c
	}
	a.updateView()
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.cfg.Engine.Run(gctx) })
	a.assign(gctx, saved.Assignments)
	close(a.adopted)
	defer a.leases.wake.Start(gctx, a.runRenewer)()
	g.Go(func() error { return a.runSessions(gctx) })
	g.Go(func() error { return a.runDescriber(gctx) })
	g.Go(func() error { return a.runSaver(gctx) })
	g.Go(func() error { return a.runPruner(gctx) })
	g.Go(func() error { return a.runAttachedReporter(gctx) })
	err = g.Wait()
	a.group.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// adopt returns the containers of this node's tasks. It retries until the engine responds.
func (a *Agent) adopt(ctx context.Context) ([]Container, error) {
	for attempt := 1; ; attempt++ {
		desc, err := a.cfg.Engine.Describe(ctx)
		if err == nil {
			var containers []Container
			if containers, err = a.cfg.Runner.List(ctx); err == nil {
				a.desc = desc
				a.described.Store(&desc)
				return containers, nil
			}
		}
		if attempt == 1 {
			a.log.Warn("engine unavailable, retrying", "error", err)
		}
		if !tick.Sleep(ctx, a.cfg.Backoff.Delay(attempt)) {
			return nil, fmt.Errorf("agent: engine unavailable: %w", err)
		}
	}
}

// apply applies a message from a manager. Only the session calls it. After an error, the
// session has to restart.
func (a *Agent) apply(ctx context.Context, m protocol.Message) error {
	if m.Stamp != 0 && a.inventory.announced.Swap(m.Stamp) != m.Stamp && !a.inventory.decision.Load().Excused {
		tick.Wake(a.inventory.due)
	}
	d, err := a.cluster.apply(m)
	if err != nil {
		return err
	}
	if d.View {
		a.updateView()
	}
	for _, id := range d.Gone { // first, because new tasks may have to wait for these
		a.unassign(id)
	}
	a.assign(ctx, d.Set)
	a.removeOrphans(ctx, d)
	if len(d.Set)+len(d.Gone) > 0 {
		a.save()
	}
	if d.NetworksGone || d.Full {
		tick.Wake(a.prunes)
	}
	return nil
}

// assign applies assignments in one step. Otherwise a new task could see its predecessor before that is told to stop, and start beside
// it on the same data (waitsFor).
func (a *Agent) assign(ctx context.Context, tasks []protocol.Assignment) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range tasks {
		a.assignLocked(ctx, t)
	}
}

// assignLocked passes a task to its worker and starts one if there is none. Attachments have no
// worker, because the agent does not run their containers (attach.go).
func (a *Agent) assignLocked(ctx context.Context, t protocol.Assignment) {
	if t.Task.Spec.NetworkAttachmentSpec != nil {
		return
	}
	w := a.workers[t.Task.ID]
	if w == nil {
		c := a.orphans[t.Task.ID]
		delete(a.orphans, t.Task.ID)
		a.spawnLocked(ctx, newWorker(a, t, c))
		return
	}
	w.assign(t)
	w.fenceRunning()
	if u := w.update(); tasklife.Rank(u.Status.State) > tasklife.Rank(t.Task.Status.State) || t.Reload.EndsWith(u.Status.Message) {
		a.reports.putNewest(w.update) // the manager has an older status
	}
}

// spawnLocked starts a worker, which runs until its task is removed.
func (a *Agent) spawnLocked(ctx context.Context, w *worker) {
	a.workers[w.id] = w
	w.fenceRunning()
	a.group.Go(func() {
		for ctx.Err() == nil {
			w.run(ctx)
			if a.retire(w) {
				return
			}
		}
	})
}

func (a *Agent) unassign(id string) {
	a.mu.Lock()
	w := a.workers[id]
	a.mu.Unlock()
	a.reports.drop(id)
	if w != nil {
		w.release()
	}
}

// retire removes a worker whose task is no longer assigned. It returns false if the task was
// assigned again.
func (a *Agent) retire(w *worker) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !w.target().Gone {
		return false
	}
	delete(a.workers, w.id)
	a.reports.drop(w.id)
	return true
}

// removeOrphans starts a worker for each container without an assignment, to stop and remove
// it.
func (a *Agent) removeOrphans(ctx context.Context, d delta) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, c := range a.orphans {
		if d.Full && slices.Contains(d.Later, id) || !d.Full && !slices.Contains(d.Gone, id) {
			continue
		}
		a.log.Info("removing container of an unassigned task", "task", id, "container", c.ID)
		w := newWorker(a, protocol.Assignment{Task: swarm.Task{ID: id}}, c)
		w.gone = true
		a.spawnLocked(ctx, w)
		delete(a.orphans, id)
	}
}

// unassignedRunning returns the ID of a task that is not assigned to this node, but whose
// container may still run. It returns "" if there is none.
func (a *Agent) unassignedRunning() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, c := range a.orphans {
		if c.State == ContainerRunning {
			return id
		}
	}
	for id, w := range a.workers {
		if w.target().Gone && w.mayRun() {
			return id
		}
	}
	return ""
}

// updateView passes the current view on.
func (a *Agent) updateView() {
	a.viewing.Lock()
	defer a.viewing.Unlock()
	v := a.cluster.view()
	if a.cfg.Views != nil {
		a.cfg.Views(v)
	}
	a.cfg.Dataplane.Update(v)
}

// expose tells the data plane which ports a task's image names, if its service is served by host name. Other nodes hear of them with the
// task's status. They may lead requests there at once, so this node has to know before.
func (a *Agent) expose(t protocol.Assignment, ports []uint16) {
	a.cluster.expose(t.Task.ID, ports)
	if label.AsksHTTP(t.Service.Labels) {
		a.updateView()
	}
}

// statusChanged publishes the new status of a task. The managers do not need it if the task is
// no longer assigned.
func (a *Agent) statusChanged(u protocol.StatusUpdate, gone bool) {
	id, s := u.TaskID, u.Status
	if tasklife.Rank(s.State) >= tasklife.Rank(swarm.TaskStateComplete) {
		a.cluster.markEnded(id)
		a.updateView()
	}
	a.log.Debug("task state changed", "task", id, "state", s.State, "message", s.Message, "error", s.Err)
	if gone {
		return
	}
	a.reports.put(u)
	a.save()
}

// TaskStates returns the number of this node's tasks by state. It includes ended tasks that are
// still assigned.
func (a *Agent) TaskStates() map[swarm.TaskState]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := map[swarm.TaskState]int{}
	for _, w := range a.workers {
		out[w.current().State]++
	}
	return out
}
