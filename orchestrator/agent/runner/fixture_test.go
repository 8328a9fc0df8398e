package runner

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/eventually"
)

const testNode = "node0000000000000000000001"

func testTask(id string, args ...string) agent.Task {
	return agent.Task{
		Assignment: protocol.Assignment{
			ServiceName: "web",
			Task: swarm.Task{
				ID: id, ServiceID: "svc1", NodeID: testNode, Slot: 1,
				Spec: swarm.TaskSpec{
					ContainerSpec: &swarm.ContainerSpec{Image: testImage, Args: args},
					Networks:      []swarm.NetworkAttachmentConfig{{Target: "none"}},
				},
			},
		},
		Node: swarm.NodeDescription{Hostname: "host7"},
	}
}

type fixture struct {
	*Runner
	engine  *testEngine
	ctx     context.Context
	stopRun func() // stops Run of the runner
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	e := newEngine(t)
	r, err := New(Config{Socket: e.host(), Driver: stubName(), TaskDir: filepath.Join(e.dir, "tasks"),
		Logger: slog.New(slog.NewTextHandler(testWriter{t}, nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	done := make(chan struct{})
	t.Cleanup(cancel)
	follow, stopRun := context.WithCancel(ctx)
	go func() { defer close(done); _ = r.Run(follow) }()
	f := &fixture{Runner: r, engine: e, ctx: ctx, stopRun: func() { stopRun(); <-done }}
	t.Cleanup(f.stopRun)
	return f
}

type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

func (f *fixture) prepare(t *testing.T, task agent.Task) string {
	t.Helper()
	id, err := f.Prepare(f.ctx, task)
	if err != nil {
		t.Fatalf("prepare: %v", err)
	}
	return id
}

// run starts a task with the argument "serve" or "stubborn" and waits until it handles signals,
// which takes some time on a busy machine.
func (f *fixture) run(t *testing.T, task agent.Task) string {
	t.Helper()
	id := f.prepare(t, task)
	if p, err := f.Start(f.ctx, id); err != nil || p.PID == 0 {
		t.Fatalf("start: pid %d, %v", p.PID, err)
	}
	eventually.True(t, "the task handles signals", func() bool {
		errorText := false
		err := f.Logs(f.ctx, task.Task.ID, logs.Options{Stdout: true, Tail: -1}, func(logs.Line) error {
			errorText = true
			return nil
		})
		return err == nil && errorText
	})
	return id
}
