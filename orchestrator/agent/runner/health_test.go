package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestUnhealthy(t *testing.T) {
	checks := []*container.HealthcheckResult{{ExitCode: 1, Output: "first"}, {ExitCode: 7, Output: "curl: (7)\n  \x1b[31mrefused\n"}, {ExitCode: 0, Output: "fine"}}
	for want, state := range map[string]*container.State{
		"dockerexec: unhealthy container: exit code 7, curl: (7) �[31mrefused": {Health: &container.Health{Log: checks}},
		"dockerexec: unhealthy container":                                      {Health: &container.Health{Log: checks[2:]}},
	} {
		if err := unhealthy(state); !errors.Is(err, agent.ErrUnhealthy) || err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
	}
	if err := unhealthy(nil); !errors.Is(err, agent.ErrUnhealthy) {
		t.Errorf("without a state: %v", err)
	}
	long := &container.State{Health: &container.Health{Log: []*container.HealthcheckResult{{ExitCode: 1, Output: strings.Repeat("x", 1<<20)}}}}
	if text := unhealthy(long).Error(); len(text) > 2*engine.MaxOutput {
		t.Errorf("an error of %d bytes", len(text))
	}
}

func TestStartupProbe(t *testing.T) {
	check := func(interval, start time.Duration, test ...string) *container.Config {
		return &container.Config{Healthcheck: &container.HealthConfig{Test: test, Interval: interval, StartInterval: start}}
	}
	bash := check(time.Hour, 0, "CMD-SHELL", "up")
	bash.Shell = []string{"/bin/bash", "-ec"}
	for name, tc := range map[string]struct {
		config *container.Config
		every  time.Duration
		want   []string
	}{
		"no check":             {&container.Config{}, 0, nil},
		"switched off":         {check(time.Hour, 0, "NONE"), 0, nil},
		"a long interval":      {check(20*time.Minute, 0, "CMD", "up", "-q"), 5 * time.Second, []string{"up", "-q"}},
		"the default interval": {check(0, 0, "CMD", "up"), 5 * time.Second, []string{"up"}},
		"a short interval":     {check(5*time.Second, 0, "CMD", "up"), 0, nil},
		"a start interval":     {check(5*time.Second, time.Second, "CMD", "up"), time.Second, []string{"up"}},
		"a shell":              {check(time.Hour, 0, "CMD-SHELL", "up || exit 1"), 5 * time.Second, []string{"/bin/sh", "-c", "up || exit 1"}},
		"the image's shell":    {bash, 5 * time.Second, []string{"/bin/bash", "-ec", "up"}},
	} {
		if every, got := startupProbe(tc.config); every != tc.every || !slices.Equal(got, tc.want) {
			t.Errorf("%s: every %v %q, want %v %q", name, every, got, tc.every, tc.want)
		}
	}
}

func (f *fixture) testHealth(t *testing.T) {
	dir := t.TempDir()
	task := runnertest.Task("health1")
	task.Task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: "/data"}}
	task.Task.Spec.ContainerSpec.Healthcheck = &container.HealthConfig{
		Test: []string{"CMD", "/task", "check", "/data/ok"}, Interval: 200 * time.Millisecond, Timeout: 5 * time.Second, Retries: 2,
		StartPeriod: time.Minute,
	}
	id := f.prepare(t, task)
	started := make(chan error, 1)
	go func() { _, err := f.Start(f.ctx, id); started <- err }()
	eventually.True(t, "the container runs", func() bool {
		_, s, err := f.inspectContainer(f.ctx, id)
		return err == nil && s.Running
	})
	select {
	case err := <-started:
		t.Fatalf("started before it is healthy: %v", err)
	default:
	}
	file := filepath.Join(dir, "ok")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := <-started; err != nil {
		t.Fatalf("start: %v", err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Wait(f.ctx, id); !errors.Is(err, agent.ErrUnhealthy) {
		t.Fatalf("wait: %v", err)
	}
	if err := f.Stop(f.ctx, id, nil); err != nil {
		t.Fatal(err)
	}
	if e, err := f.Wait(f.ctx, id); err != nil || e.Code != 0 {
		t.Fatalf("wait after stop: %+v %v", e, err)
	}
}

// testEarlyHealth checks that a container becomes healthy long before the engine's first check.
func (f *fixture) testEarlyHealth(t *testing.T) {
	dir := t.TempDir()
	task := runnertest.Task("health2")
	task.Task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: "/data"}}
	task.Task.Spec.ContainerSpec.Healthcheck = &container.HealthConfig{
		Test: []string{"CMD", "/task", "check", "/data/ok"}, Interval: time.Hour, StartInterval: 200 * time.Millisecond,
	}
	id := f.prepare(t, task)
	soon, cancel := context.WithTimeout(f.ctx, 3*time.Second)
	defer cancel()
	if _, err := f.Start(soon, id); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("start of a container that is not healthy: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "ok"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if p, err := f.Start(f.ctx, id); err != nil || p.PID == 0 {
		t.Fatalf("start: pid %d, %v", p.PID, err)
	}
	if err := f.Stop(f.ctx, id, nil); err != nil {
		t.Fatal(err)
	}
}
