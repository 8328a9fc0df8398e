package runner

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/base/tick"
)

// The engine's defaults for health checks.
const (
	defaultInterval      = 30 * time.Second
	defaultStartInterval = 5 * time.Second
	defaultRetries       = 3
	defaultProbeTimeout  = 30 * time.Second
)

// The engine runs the first health check after a full interval, which may be long. From API 1.44 on
// it checks more often, but only within a start period. So meshd runs the check as well while a
// container starts, and the first success makes the task running. Failures do not count, because
// the engine's own checks decide about those.

// probe runs the health check of a starting container until it succeeds or ctx ends. It reports
// success to the container's watch.
func (r *Runner) probe(ctx context.Context, id string, w *watch) {
	c, _, err := r.inspectContainer(ctx, id)
	for errdefs.IsUnavailable(err) { // the engine is restarting
		if !tick.Sleep(ctx, time.Second) {
			return
		}
		c, _, err = r.inspectContainer(ctx, id)
	}
	if err != nil {
		return // the engine's own checks continue
	}
	every, command := startupProbe(c)
	if command == nil {
		return
	}
	for tick.Sleep(ctx, every) {
		if r.runCheck(ctx, id, command, c.Healthcheck.Timeout) {
			w.set(func(w *watch) {
				if w.health == eventNone {
					w.health = eventHealthy
				}
			})
			return
		}
	}
}

// startupProbe returns the interval and the command for the checks of a starting container. The
// command is nil if the engine's own checks come as early.
func startupProbe(c *container.Config) (every time.Duration, command []string) {
	h := c.Healthcheck
	if h == nil || len(h.Test) < 2 {
		return 0, nil
	}
	every = defaultStartInterval
	if h.StartInterval > 0 {
		every = h.StartInterval
	}
	interval := h.Interval
	if interval == 0 {
		interval = defaultInterval
	}
	if every >= interval {
		return 0, nil
	}
	switch h.Test[0] {
	case "CMD":
		return every, h.Test[1:]
	case "CMD-SHELL":
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		return every, slices.Concat(shell, h.Test[1:])
	}
	return 0, nil
}

// runCheck runs a command in a container and reports whether it succeeded within timeout. It
// always waits until the command has ended, so that only one runs at a time.
func (r *Runner) runCheck(ctx context.Context, id string, command []string, timeout time.Duration) bool {
	if timeout == 0 {
		timeout = defaultProbeTimeout
	}
	began := time.Now()
	code, err := r.exec(ctx, id, client.ExecCreateOptions{Cmd: command}, io.Discard)
	return err == nil && code == 0 && time.Since(began) <= timeout
}
