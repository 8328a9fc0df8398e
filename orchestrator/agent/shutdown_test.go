package agent_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// serving starts an agent with one running task.
func (r *rig) serving() {
	r.t.Helper()
	r.start()
	r.send(full(mesh(task("t1", "assigned", "running"))))
	r.send(network(1, "t1"))
	r.waitForState("t1", swarm.TaskStateRunning)
}

// shutDown calls ShutDown in the background and returns a channel for its result.
func (r *rig) shutDown(ctx context.Context) <-chan error {
	a, done := r.agent, make(chan error, 1)
	go func() { done <- a.ShutDown(ctx, func(context.Context) { r.log.Add("isolate") }) }()
	return done
}

func TestShutDownWaitsForManagers(t *testing.T) {
	r := newRig(t)
	r.cfg.ManagerTimeout, r.cfg.DrainTimeout = time.Minute, time.Minute
	r.serving()
	done := r.shutDown(t.Context())
	r.waitFor("the managers are told of the shutdown", func() bool { return r.managers.Request().Stopping })
	release := r.managers.HoldDrained()
	m := full(mesh(task("t1", "running", "running")))
	m.Nodes = []protocol.Node{{ID: self, Stopping: true}}
	r.send(m)
	r.send(change(mesh(task("t1", "running", "shutdown"))))
	r.waitFor("the agent asks a manager to drain the task", func() bool { return r.log.Index("drained t1") >= 0 })
	select {
	case err := <-done:
		t.Fatalf("returned before the task had ended: %v", err)
	default:
	}
	if r.engine.Events.Index("stop t1") >= 0 {
		t.Error("stopped before it was drained")
	}
	release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if s := r.managers.Status("t1"); s.State != swarm.TaskStateShutdown {
		t.Errorf("the managers were told %+v", s)
	}
	if r.log.Index("isolate") >= 0 {
		t.Error("isolated the node although the managers had drained it")
	}
}

func TestShutDownWithoutManagers(t *testing.T) {
	r := newRig(t)
	r.cfg.ManagerTimeout = 50 * time.Millisecond
	r.serving()
	r.managers.Refuse(errors.Join(errors.New("no leader"), errdefs.ErrUnavailable))
	if err := <-r.shutDown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r.log.Index("isolate") < 0 || r.engine.State("t1") != agent.ContainerExited {
		t.Errorf("log %q, container %v", r.log.All(), r.engine.State("t1"))
	}
}

// A task for which there is no other node must not delay the shutdown for ever.
func TestShutDownStopsRemainingTasks(t *testing.T) {
	r := newRig(t)
	r.cfg.ManagerTimeout, r.cfg.MoveTimeout = time.Minute, 50*time.Millisecond
	r.serving()
	done := r.shutDown(t.Context())
	r.waitFor("the managers are told of the shutdown", func() bool { return r.managers.Request().Stopping })
	m := full(mesh(task("t1", "running", "running")))
	m.Nodes = []protocol.Node{{ID: self, Stopping: true}}
	r.send(m)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if r.log.Index("isolate") < 0 || r.managers.Status("t1").State != swarm.TaskStateShutdown {
		t.Errorf("log %q, the managers were told %+v", r.log.All(), r.managers.Status("t1"))
	}
}

func TestShutDownCanceled(t *testing.T) {
	r := newRig(t)
	r.cfg.ManagerTimeout = 20 * time.Millisecond
	r.serving()
	defer r.engine.Hold("stop t1")()
	ctx, cancel := context.WithCancel(t.Context())
	done := r.shutDown(ctx)
	r.waitFor("the task is being stopped", func() bool { return r.engine.Events.Index("stop t1") >= 0 })
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

// After a restart, ShutDown must not return before the agent has found the running containers.
func TestShutDownAfterRestart(t *testing.T) {
	for _, saved := range []bool{true, false} {
		r := newRig(t)
		r.cfg.ManagerTimeout = 50 * time.Millisecond
		r.serving()
		r.waitFor("the assignment is saved", func() bool { _, err := os.Stat(filepath.Join(r.cfg.StateDir, "assignments.json")); return err == nil })
		r.stopAgent()
		if !saved {
			r.cfg.StateDir = t.TempDir()
		}
		r.managers.Refuse(errors.Join(errors.New("no leader"), errdefs.ErrUnavailable))
		r.engine.SetDown(true)
		r.agent = agent.New(r.cfg)
		done := r.shutDown(t.Context())
		r.run(r.agent)
		select {
		case err := <-done:
			t.Fatalf("returned before the engine had listed the containers: %v", err)
		case <-time.After(3 * r.cfg.ManagerTimeout):
		}
		r.engine.SetDown(false)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if s := r.engine.State("t1"); s != agent.ContainerExited {
			t.Errorf("assignment saved: %v; the container is %v", saved, s)
		}
	}
}
