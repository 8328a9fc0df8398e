package runner

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

const testLimit = 30 * time.Second

// startAgent runs a real agent on the real engine with fake managers.
func (f *fixture) startAgent(t *testing.T, m *agenttest.Managers, dir string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(f.ctx)
	a := agent.New(agent.Config{
		NodeID: runnertest.Node, Managers: []swarm.Peer{{NodeID: "m", Addr: "m:1"}}, Client: m,
		Runner: f.Runtime, Engine: f.Runtime, Dataplane: agenttest.NewDataplane(), StateDir: dir,
	})
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	return sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// testAgent runs tasks on a real engine and replaces the agent while they run.
func (f *fixture) testAgent(t *testing.T) {
	m := agenttest.NewManagers(&agenttest.Log{})
	dir := t.TempDir()
	stop := f.startAgent(t, m, dir)
	defer func() { stop() }()
	n := long.Size(4, 20)
	var tasks []protocol.Assignment
	for i := range n {
		a := runnertest.Task(fmt.Sprintf("ag%d", i)).Assignment
		a.Task.DesiredState, a.Task.Status.State = swarm.TaskStateRunning, swarm.TaskStateAssigned
		tasks = append(tasks, a)
	}
	send := func(msg protocol.Message) {
		eventually.Within(testLimit).True(t, "session", func() bool { return m.Send(msg) })
	}
	all := func(s swarm.TaskState) {
		t.Helper()
		for _, a := range tasks {
			eventually.Within(testLimit).True(t, a.Task.ID+" is "+string(s), func() bool { return m.Status(a.Task.ID).State == s })
		}
	}
	eventually.Within(testLimit).True(t, "session", func() bool { return m.Session() != "" })
	begin := time.Now()
	send(protocol.Message{Heartbeat: time.Minute, Tasks: &protocol.Tasks{Full: true, Set: tasks}})
	all(swarm.TaskStateRunning)
	t.Logf("%d tasks run after %v; started straight through the engine: %v", n, time.Since(begin), f.startRaw(t, n))

	stop()
	stop = f.startAgent(t, m, dir)
	before := m.Status("ag0").ContainerStatus.ContainerID
	for i := range tasks {
		tasks[i].Task.Status.State = swarm.TaskStateRunning
		tasks[i].Task.DesiredState = swarm.TaskStateShutdown
	}
	send(protocol.Message{Heartbeat: time.Minute, Tasks: &protocol.Tasks{Full: true, Set: tasks}})
	all(swarm.TaskStateShutdown)
	if got := m.Status("ag0").ContainerStatus; got.ContainerID != before {
		t.Errorf("the second agent started the task again: %+v", got)
	}
	send(protocol.Message{Tasks: &protocol.Tasks{Full: true}})
	eventually.Within(testLimit).True(t, "nothing is left", func() bool {
		list, err := f.List(f.ctx)
		return err == nil && len(list) == 0
	})
}

// startRaw starts n containers in parallel using only the engine's API, for comparison.
func (f *fixture) startRaw(t *testing.T, n int) time.Duration {
	t.Helper()
	begin := time.Now()
	ids := make([]string, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			p, err := containerspec.For(runnertest.Task(fmt.Sprintf("raw%d", i)))
			if err != nil {
				t.Error(err)
				return
			}
			res, err := f.engine.api.ContainerCreate(f.ctx, p.Create)
			if ids[i] = res.ID; err == nil {
				_, err = f.engine.api.ContainerStart(f.ctx, ids[i], client.ContainerStartOptions{})
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	took := time.Since(begin)
	for _, id := range ids {
		if err := f.Remove(f.ctx, id); err != nil {
			t.Error(err)
		}
	}
	return took
}
