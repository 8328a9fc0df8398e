// Package agenttest provides fakes of the components that an agent uses: an engine with
// containers in memory, managers that send the messages of a test, and a data plane.
package agenttest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Engine is a fake agent.Runner and agent.Engine. Its containers outlive the agent that created
// them.
type Engine struct {
	// Clients makes all containers have open connections.
	Clients atomic.Bool

	// Events contains "prepare t1", "start t1", "stop t1", "remove t1" in the order of the
	// calls.
	Events Log

	mu         sync.Mutex
	containers map[string]*fakeContainer
	fail       map[string]error // error by operation, such as "prepare t1"
	hold       map[string]chan struct{}
	down       bool
	kept       []string
	starting   int
	peak       int

	attached    []protocol.Attached
	attachments chan struct{}
	volumes     map[string]bool // true once a container can write to it
	newVolume   chan struct{}
}

type fakeContainer struct {
	agent.Container
	name      string
	writable  []string // volumes and directories
	exit      agent.Exit
	unhealthy bool
	recovered bool
	changed   chan struct{}
}

// NewEngine returns an engine without containers.
func NewEngine() *Engine {
	return &Engine{
		containers: map[string]*fakeContainer{}, fail: map[string]error{}, hold: map[string]chan struct{}{}, volumes: map[string]bool{},
		attachments: make(chan struct{}, 1), newVolume: make(chan struct{}, 1),
	}
}

// Fail makes an operation on a task, such as "start t1", fail with err. A nil err makes it
// succeed again.
func (e *Engine) Fail(op string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fail[op] = err
}

// Hold blocks an operation on a task until release is called.
func (e *Engine) Hold(op string) (release func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := make(chan struct{})
	e.hold[op] = c
	return sync.OnceFunc(func() { close(c) })
}

// SetDown makes the engine unavailable or available.
func (e *Engine) SetDown(down bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.down = down
}

// EnsureNetwork implements agent.Engine.
func (e *Engine) EnsureNetwork(context.Context, protocol.Network) error { return nil }

// Attach sets the attached containers without a task.
func (e *Engine) Attach(attached ...protocol.Attached) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.attached = attached
	tick.Wake(e.attachments)
}

// Attached implements agent.Engine.
func (e *Engine) Attached(context.Context) ([]protocol.Attached, <-chan struct{}, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.attached, e.attachments, nil
}

// Detach implements agent.Engine.
func (e *Engine) Detach(_ context.Context, container, network string) error {
	e.Events.Add("detach " + container + " " + network)
	return nil
}

// Add adds a container of an earlier agent.
func (e *Engine) Add(taskID string, s agent.ContainerState, exit agent.Exit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addLocked(taskID).State = s
	e.containers["c-"+taskID].exit = exit
}

// Exit ends the process of a task.
func (e *Engine) Exit(taskID string, exit agent.Exit) {
	e.change(taskID, func(c *fakeContainer) { c.State, c.exit = agent.ContainerExited, exit })
}

// Unhealthy makes the health check of a task fail.
func (e *Engine) Unhealthy(taskID string) {
	e.change(taskID, func(c *fakeContainer) { c.unhealthy, c.recovered = true, false })
}

// Recover makes it pass again.
func (e *Engine) Recover(taskID string) {
	e.change(taskID, func(c *fakeContainer) { c.recovered = true })
}

// Recovered implements agent.Runner.
func (e *Engine) Recovered(_ context.Context, id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.containers[id] != nil && e.containers[id].recovered
}

// State returns the state of a task's container.
func (e *Engine) State(taskID string) agent.ContainerState {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c := e.containers["c-"+taskID]; c != nil {
		return c.State
	}
	return agent.ContainerNone
}

// Kept returns the networks that the last call of PruneNetworks was told to keep.
func (e *Engine) Kept() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.kept
}

// PeakStarts returns the largest number of concurrent starts.
func (e *Engine) PeakStarts() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.peak
}

// Prepare implements agent.Runner.
func (e *Engine) Prepare(ctx context.Context, t agent.Task) (string, error) {
	if err := e.begin(ctx, "prepare", t.Task.ID); err != nil {
		return "", err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.addLocked(t.Task.ID)
	c.name, c.writable = agent.Name(t.Task, t.ServiceName), Writable(t)
	mounted := slices.Clone(c.writable)
	for _, v := range t.Volumes {
		mounted = append(mounted, v.Name)
	}
	for _, name := range mounted {
		written, exists := e.volumes[name]
		e.volumes[name] = written || slices.Contains(c.writable, name)
		if !exists || written != e.volumes[name] {
			tick.Wake(e.newVolume)
		}
	}
	return c.ID, nil
}

// Writable returns the volumes and directories that a task writes to. Their names may contain the slot, but no other template.
func Writable(t agent.Task) (out []string) {
	for _, m := range volumes.Writable(&t.Task.Spec) {
		out = append(out, strings.ReplaceAll(m.Source, "{{.Task.Slot}}", agent.Slot(t.Task)))
	}
	return out
}

// Volumes implements agent.Engine. It returns those of all containers so far.
func (e *Engine) Volumes(context.Context) (out []protocol.Volume, changed <-chan struct{}, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for name, written := range e.volumes {
		v := protocol.Volume{Name: name, Empty: !written}
		if v.Valid() {
			out = append(out, v)
		}
	}
	return out, e.newVolume, nil
}

// Sharers implements agent.Runner.
func (e *Engine) Sharers(_ context.Context, id string) (out []agent.Sharer, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.down {
		return nil, errDown
	}
	if e.containers[id] == nil {
		return nil, errdefs.ErrNotFound
	}
	for _, c := range e.containers {
		i := slices.IndexFunc(c.writable, func(name string) bool { return slices.Contains(e.containers[id].writable, name) })
		if i >= 0 && c.ID != id { // an engine whose disk was full also lists containers that have exited
			out = append(out, agent.Sharer{ID: c.ID, TaskID: c.TaskID, Name: c.name, Data: "volume " + c.writable[i]})
		}
	}
	return out, nil
}

// Database implements agent.Writers. No container runs a database.
func (*Engine) Database(context.Context, string) (agent.Database, error) {
	return agent.Database{}, nil
}

// Rivals implements agent.Writers.
func (*Engine) Rivals(context.Context, agent.Database, []agent.Sharer) ([]agent.Sharer, error) {
	return nil, nil
}

// Intruders implements agent.Writers.
func (*Engine) Intruders(context.Context, map[string]bool) (map[string]agent.Intruder, []string) {
	return nil, nil
}

// ReplacedDirectory implements agent.Writers.
func (*Engine) ReplacedDirectory(string) string { return "" }

// WatchData implements agent.Keepers. No container has data beyond its named volumes.
func (*Engine) WatchData(context.Context, string) (agent.DataWatch, error) { return noData{}, nil }

type noData struct{}

func (noData) Look(context.Context, protocol.Assignment) (agent.Findings, error) {
	return agent.Findings{}, nil
}

// LacksVolume implements agent.Keepers.
func (*Engine) LacksVolume(context.Context, string, protocol.Assignment) (bool, error) {
	return false, nil
}

// Inherit implements agent.Keepers.
func (*Engine) Inherit(context.Context, string, []string) error { return nil }

// RemoveUnused implements agent.Engine.
func (*Engine) RemoveUnused(context.Context, string) {}

// NoteService implements agent.Runner.
func (e *Engine) NoteService(string, swarm.Annotations) {}

// MayRun implements agent.Runner.
func (e *Engine) MayRun(_ context.Context, id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.containers[id]
	return e.down || c != nil && c.State == agent.ContainerRunning
}

// Start implements agent.Runner.
func (e *Engine) Start(ctx context.Context, id string) (agent.Process, error) {
	e.mu.Lock()
	e.starting++
	e.peak = max(e.peak, e.starting)
	e.mu.Unlock()
	defer func() {
		e.mu.Lock()
		e.starting--
		e.mu.Unlock()
	}()
	task := taskOf(id)
	e.mu.Lock()
	if c := e.containers[id]; c != nil && c.State == agent.ContainerCreated {
		c.State = agent.ContainerRunning
	}
	e.mu.Unlock()
	if err := e.begin(ctx, "start", task); err != nil {
		return agent.Process{}, err
	}
	return agent.Process{PID: 42, Exposed: []uint16{80}}, nil
}

// AwaitHealthy implements agent.Runner.
func (e *Engine) AwaitHealthy(ctx context.Context, id string) (agent.Process, error) {
	return agent.Process{PID: 42, Exposed: []uint16{80}}, e.begin(ctx, "health", taskOf(id))
}

// Wait implements agent.Runner.
func (e *Engine) Wait(ctx context.Context, id string) (agent.Exit, error) {
	for {
		e.mu.Lock()
		c := e.containers[id]
		if c == nil {
			e.mu.Unlock()
			return agent.Exit{Code: 255, Cause: "No such container: " + id}, nil
		}
		state, exit, unhealthy, changed := c.State, c.exit, c.unhealthy, c.changed
		c.unhealthy = false
		e.mu.Unlock()
		if state == agent.ContainerExited || state == agent.ContainerCreated {
			return exit, nil
		}
		if unhealthy {
			return agent.Exit{}, agent.ErrUnhealthy
		}
		select {
		case <-ctx.Done():
			return agent.Exit{}, ctx.Err()
		case <-changed:
		}
	}
}

// Stop implements agent.Runner.
func (e *Engine) Stop(ctx context.Context, id string, _ *int) error {
	if err := e.begin(ctx, "stop", taskOf(id)); err != nil {
		return err
	}
	e.change(taskOf(id), func(c *fakeContainer) {
		if c.State == agent.ContainerRunning {
			c.State = agent.ContainerExited
		}
	})
	return nil
}

// Reload implements agent.Runner.
func (e *Engine) Reload(ctx context.Context, id string, _ agent.Task, _ string) error {
	return e.begin(ctx, "reload", taskOf(id))
}

// StopSignal implements agent.Runner.
func (e *Engine) StopSignal(context.Context, string) (syscall.Signal, error) {
	return syscall.SIGINT, nil
}

// Remove implements agent.Runner.
func (e *Engine) Remove(ctx context.Context, id string) error {
	if err := e.begin(ctx, "remove", taskOf(id)); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if c := e.containers[id]; c != nil {
		close(c.changed)
		delete(e.containers, id)
	}
	return nil
}

// List implements agent.Runner.
func (e *Engine) List(context.Context) ([]agent.Container, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.down {
		return nil, errDown
	}
	var out []agent.Container
	for _, c := range e.containers {
		out = append(out, c.Container)
	}
	return out, nil
}

// Run implements agent.Engine.
func (e *Engine) Run(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// Describe implements agent.Engine.
func (e *Engine) Describe(context.Context) (swarm.NodeDescription, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.down {
		return swarm.NodeDescription{}, errDown
	}
	return store.WithVersion(swarm.NodeDescription{Hostname: "fake"}, "0.1.0"), nil
}

// DescriptionChanges implements agent.Engine.
func (*Engine) DescriptionChanges() <-chan struct{} { return nil }

// PruneNetworks implements agent.Engine.
func (e *Engine) PruneNetworks(_ context.Context, keep []string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.kept = keep
	return nil
}

var errDown = fmt.Errorf("fake engine is down: %w", errdefs.ErrUnavailable)

func taskOf(id string) string { return id[len("c-"):] }

func (e *Engine) addLocked(taskID string) *fakeContainer {
	c := &fakeContainer{
		Container: agent.Container{ID: "c-" + taskID, TaskID: taskID, State: agent.ContainerCreated},
		changed:   make(chan struct{}),
	}
	e.containers[c.ID] = c
	return c
}

func (e *Engine) change(taskID string, f func(*fakeContainer)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c := e.containers["c-"+taskID]; c != nil {
		f(c)
		close(c.changed)
		c.changed = make(chan struct{})
	}
}

// begin records an operation, waits while it is held, and returns its error.
func (e *Engine) begin(ctx context.Context, op, taskID string) error {
	key := op + " " + taskID
	e.Events.Add(key)
	e.mu.Lock()
	hold, err, down := e.hold[key], e.fail[key], e.down
	e.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if down {
		return errDown
	}
	return err
}

// NoteSleeper implements agent.Runner.
func (e *Engine) NoteSleeper(string, *agent.Sleeper) {}

// Rest implements agent.Runner.
func (e *Engine) Rest(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// Review implements agent.Runner.
func (e *Engine) Review(context.Context, string, bool) (agent.Review, error) {
	return agent.Review{}, nil
}

// HasClients implements agent.Runner.
func (e *Engine) HasClients(context.Context, string) bool { return e.Clients.Load() }

// CheckPrimary implements agent.Runner. Each container passes.
func (*Engine) CheckPrimary(context.Context, string, int, primary.Check) (string, error) {
	return "", nil
}
