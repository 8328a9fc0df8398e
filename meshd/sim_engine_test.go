package meshd

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// simEngine is an engine with random delays and failures. It fails the test if two of its containers publish the same port of the
// machine, or write to the same data.
type simEngine struct {
	*agenttest.Engine
	t testing.TB
	// hostname may be set while the node is down. By default, all nodes have the same.
	hostname string

	mu       sync.Mutex // guards the following fields
	rng      *rand.Rand
	tasks    map[string]agent.Task // by container
	faulty   bool
	scripted bool
	// started, if set, is called with each task that has started.
	started func(agent.Task)
}

func newSimEngine(t testing.TB, seed uint64) *simEngine {
	return &simEngine{Engine: agenttest.NewEngine(), t: t, rng: rand.New(rand.NewPCG(seed, 2)), tasks: map[string]agent.Task{}}
}

// Describe implements agent.Engine.
func (e *simEngine) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	d, err := e.Engine.Describe(ctx)
	d.Hostname = cmp.Or(e.hostname, d.Hostname)
	d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(capability.NetworkPolicy), store.Plugin(capability.EBPF))
	return d, err
}

// setFaulty sets whether one start in ten fails.
func (e *simEngine) setFaulty(faulty bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.faulty = faulty
}

// setScripted ends the random delays, and fails the start of each task with an argument. An exit would race with those that wait for it.
func (e *simEngine) setScripted() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.scripted = true
}

// onStart sets the function that is called with each task that has started.
func (e *simEngine) onStart(started func(agent.Task)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.started = started
}

// delay waits for a random time up to most. It returns an error if the operation should fail.
func (e *simEngine) delay(ctx context.Context, most time.Duration) error {
	e.mu.Lock()
	pause, fails := time.Duration(e.rng.Int64N(int64(most))), e.faulty && e.rng.IntN(10) == 0
	if e.scripted {
		pause = 0
	}
	e.mu.Unlock()
	select {
	case <-time.After(pause):
	case <-ctx.Done():
		return ctx.Err()
	}
	if fails {
		return errors.New("simulated failure")
	}
	return nil
}

// Prepare implements agent.Runner.
func (e *simEngine) Prepare(ctx context.Context, t agent.Task) (string, error) {
	if err := e.delay(ctx, 300*time.Millisecond); err != nil {
		return "", err
	}
	id, err := e.Engine.Prepare(ctx, t)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks[id] = t
	return id, err
}

// Start implements agent.Runner.
func (e *simEngine) Start(ctx context.Context, id string) (agent.Process, error) {
	if err := e.delay(ctx, 500*time.Millisecond); err != nil {
		return agent.Process{}, err
	}
	e.checkPorts(id)
	e.checkWriters(id)
	e.mu.Lock()
	started, task, scripted := e.started, e.tasks[id], e.scripted
	e.mu.Unlock()
	if c := task.Task.Spec.ContainerSpec; scripted && len(c.Args) > 0 {
		return agent.Process{}, errors.New(c.Args[0])
	}
	process, err := e.Engine.Start(ctx, id)
	if started != nil && err == nil {
		started(task)
	}
	return process, err
}

// Stop implements agent.Runner.
func (e *simEngine) Stop(ctx context.Context, id string, seconds *int) error {
	e.delay(ctx, e.stopTime(id)) // stopping never fails
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return e.Engine.Stop(ctx, id, seconds)
}

// stopTime returns how long a container may take to stop. Some of those with data take longer than a minute.
func (e *simEngine) stopTime(id string) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if t := e.tasks[id]; e.faulty && e.State(t.Task.ID) == agent.ContainerRunning && len(agenttest.Writable(t)) > 0 {
		return []time.Duration{time.Second, 10 * time.Second, 100 * time.Second}[e.rng.IntN(3)]
	}
	return 300 * time.Millisecond
}

// checkWriters fails the test if a running container of the same service, or of a former one with its name, has a volume or a
// directory of this one. Replicas that share any on purpose have a label.
func (e *simEngine) checkWriters(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.tasks[id].Service.Labels[label.Volume] == volumes.Shared {
		return
	}
	for other, t := range e.tasks {
		for _, data := range agenttest.Writable(t) {
			if other != id && t.ServiceName == e.tasks[id].ServiceName && e.State(t.Task.ID) == agent.ContainerRunning && slices.Contains(agenttest.Writable(e.tasks[id]), data) {
				e.t.Errorf("tasks %s and %s both write to %s on node %s", e.tasks[id].Task.ID, t.Task.ID, data, t.Task.NodeID)
			}
		}
	}
}

// checkPorts fails the test if a running container has a port that this one publishes.
func (e *simEngine) checkPorts(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	want := map[uint32]bool{}
	for _, p := range protocol.HostPorts(e.tasks[id].Endpoint) {
		want[p.PublishedPort] = true
	}
	for other, t := range e.tasks {
		if other == id || e.State(t.Task.ID) != agent.ContainerRunning {
			continue
		}
		for _, p := range protocol.HostPorts(t.Endpoint) {
			if want[p.PublishedPort] {
				e.t.Errorf("tasks %s and %s both have port %d of node %s", e.tasks[id].Task.ID, t.Task.ID, p.PublishedPort, t.Task.NodeID)
			}
		}
	}
}

// alive returns the tasks with a running container.
func (e *simEngine) alive() []agent.Task {
	e.mu.Lock()
	defer e.mu.Unlock()
	var out []agent.Task
	for _, t := range e.tasks {
		if e.State(t.Task.ID) == agent.ContainerRunning {
			out = append(out, t)
		}
	}
	return out
}

// endOne ends the container that pick selects.
func (e *simEngine) endOne(pick func(n int) int, exit agent.Exit) {
	if all := e.alive(); len(all) > 0 {
		e.Exit(all[pick(len(all))].Task.ID, exit)
	}
}

// endAll ends all containers, as after a power failure.
func (e *simEngine) endAll() {
	for _, t := range e.alive() {
		e.Exit(t.Task.ID, agent.Exit{Code: 137})
	}
}
