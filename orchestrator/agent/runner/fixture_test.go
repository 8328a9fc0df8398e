package runner

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/test/support/eventually"
)

type fixture struct {
	*Runtime
	engine  *testEngine
	ctx     context.Context
	stopRun func() // stops Run of the runner
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureOn(t, newEngine(t))
}

func newFixtureOn(t *testing.T, e *testEngine) *fixture {
	t.Helper()
	r, err := New(Config{Socket: e.host(), Driver: stubName(), SubIDDir: e.dir, TaskDir: filepath.Join(e.dir, "tasks"),
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	done := make(chan struct{})
	t.Cleanup(cancel)
	follow, stopRun := context.WithCancel(ctx)
	go func() { defer close(done); _ = r.Run(follow) }()
	f := &fixture{Runtime: r, engine: e, ctx: ctx, stopRun: func() { stopRun(); <-done }}
	t.Cleanup(f.stopRun)
	return f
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
		logged := false
		err := f.Logs(f.ctx, task.Task.ID, logs.Options{Stdout: true, Tail: -1}, func(logs.Line) error {
			logged = true
			return nil
		})
		return err == nil && logged
	})
	return id
}
