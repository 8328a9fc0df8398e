package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/test/support/eventually"
)

// testPause checks that a pause does not make a container unhealthy, and that checks which fail right after it do.
func (f *fixture) testPause(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ok")
	os.WriteFile(file, nil, 0o644)
	task := runnertest.Task("pause1")
	task.Task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: filepath.Dir(file), Target: "/data"}}
	task.Task.Spec.ContainerSpec.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "/task", "check", "/data/ok"}, Interval: 100 * time.Millisecond}
	id := f.run(t, task)
	defer f.Remove(f.ctx, id)
	if _, err := f.engine.api.ContainerPause(f.ctx, id, client.ContainerPauseOptions{}); err != nil {
		t.Fatal(err)
	}
	f.hub.inspectAll() // as after a restart of meshd
	soon, cancel := context.WithTimeout(f.ctx, 300*time.Millisecond)
	defer cancel()
	if _, err := f.Wait(soon, id); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("wait for a paused container: %v", err)
	}
	os.Remove(file)
	f.engine.api.ContainerUnpause(f.ctx, id, client.ContainerUnpauseOptions{})
	if _, err := f.Wait(f.ctx, id); !errors.Is(err, agent.ErrUnhealthy) {
		t.Fatalf("wait after the pause: %v", err)
	}
}

func (f *fixture) testBeforeBackup(t *testing.T) {
	task := runnertest.Task("before1")
	task.Task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: filepath.Join(f.engine.dir, "task"), Target: "/bin/sh"}}
	id := f.run(t, task)
	defer f.Remove(f.ctx, id)
	if err := f.Engine.BeforeBackup(f.ctx, id, "read /missing x"); err == nil || !strings.Contains(err.Error(), "exit code 1: stat /missing") {
		t.Errorf("want the exit code and the output, got %v", err)
	}
	first := make(chan error, 1)
	go func() { first <- f.Engine.BeforeBackup(f.ctx, id, "stubborn") }()
	eventually.True(t, "a new command ends the earlier one", func() bool { return f.Engine.BeforeBackup(f.ctx, id, "exit 0") == nil && len(first) > 0 })
	if err := <-first; err == nil || !strings.Contains(err.Error(), "exit code 137") {
		t.Errorf("the earlier command: %v", err)
	}
}
