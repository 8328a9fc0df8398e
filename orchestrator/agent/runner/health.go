package runner

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// healthUnknown is the health of a container that is paused, or has passed no check since. The engine calls it unhealthy, and so sends
// no event if its checks really fail.
const healthUnknown container.HealthStatus = "unknown"

func healthOf(c *container.Config, s *container.State) container.HealthStatus {
	if s.Health == nil || s.Health.Status == "" {
		return container.NoHealthcheck
	}
	if s.Health.Status == container.Unhealthy && c != nil && c.Healthcheck != nil && s.Health.FailingStreak < cmp.Or(c.Healthcheck.Retries, defaultRetries) {
		return healthUnknown
	}
	return s.Health.Status
}

// Recovered implements agent.Runner.
func (r *Runner) Recovered(ctx context.Context, id string) bool {
	config, state, err := r.inspectContainer(ctx, id)
	if err != nil || !state.Running || healthOf(config, state) != container.Healthy {
		return false
	}
	r.hub.watch(id, true).set(func(w *watch) { w.reported, w.inspect = false, true })
	return true
}

// unhealthy returns ErrUnhealthy with the exit code and the output of the last check that failed. state may be nil.
func unhealthy(state *container.State) error {
	if state == nil || state.Health == nil {
		return agent.ErrUnhealthy
	}
	for _, check := range slices.Backward(state.Health.Log) {
		if check == nil || check.ExitCode == 0 {
			continue
		}
		output := strings.Join(strings.Fields(protocol.Printable(check.Output)), " ")
		output = cmp.Or(output, "no output")
		return fmt.Errorf("%w: exit code %d, %s", agent.ErrUnhealthy, check.ExitCode, protocol.Truncate(output, engine.MaxOutput))
	}
	return agent.ErrUnhealthy
}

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
	c, state, err := r.inspectContainer(ctx, id)
	for errdefs.IsUnavailable(err) { // the engine is restarting
		if !tick.Sleep(ctx, time.Second) {
			return
		}
		c, state, err = r.inspectContainer(ctx, id)
	}
	if err != nil {
		return // the engine's own checks continue
	}
	every, command := startupProbe(c)
	began, pause := time.Now(), func(time.Duration) time.Duration { return every }
	if r.sleeper(id) != nil { // clients are waiting
		command, pause = checkCommand(c), func(waited time.Duration) time.Duration { return min(waited/8, defaultStartInterval) }
	}
	due := func() bool { return tick.Sleep(ctx, pause(time.Since(began))) }
	if inProject(c) && r.sleeper(id) == nil {
		command, due = checkCommand(c), whenListening(ctx, state.Pid, every)
	}
	for command != nil && due() {
		if !initializes(c, state) && r.runCheck(ctx, id, command, c.Healthcheck.Timeout) {
			w.set(func(w *watch) {
				if w.health == eventNone {
					w.health = eventHealthy
				}
			})
			return
		}
	}
}

// minProbePause is the shortest time between two looks at a starting container.
const minProbePause = 25 * time.Millisecond

// whenListening returns a function that waits for the next check, and returns false when ctx ends. Checks begin as soon as the container
// listens, and then slow down. Until then they keep the interval every, unless that is zero.
func whenListening(ctx context.Context, pid int, every time.Duration) func() bool {
	var listening time.Time
	return func() bool {
		if !listening.IsZero() {
			return tick.Sleep(ctx, min(minProbePause+time.Since(listening)/2, cmp.Or(every, defaultStartInterval)))
		}
		for began := time.Now(); every == 0 || time.Since(began) < every; {
			if netns.Listens(pid) {
				listening = time.Now()
				break
			}
			if !tick.Sleep(ctx, max(minProbePause, time.Since(began)/50)) {
				return false
			}
		}
		return true
	}
}

// startupProbe returns the interval and the command for the checks of a starting container. The
// command is nil if the engine's own checks come as early.
func startupProbe(c *container.Config) (every time.Duration, command []string) {
	h := c.Healthcheck
	if checkCommand(c) == nil {
		return 0, nil
	}
	every = defaultStartInterval
	if h.StartInterval > 0 {
		every = h.StartInterval
	}
	if every >= cmp.Or(h.Interval, defaultInterval) {
		return 0, nil
	}
	return every, checkCommand(c)
}

// checkCommand returns the command of a container's health check, or nil if it has none.
func checkCommand(c *container.Config) []string {
	switch h := c.Healthcheck; {
	case h == nil || len(h.Test) < 2:
	case h.Test[0] == "CMD":
		return h.Test[1:]
	case h.Test[0] == "CMD-SHELL":
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		return slices.Concat(shell, h.Test[1:])
	}
	return nil
}

// runCheck runs a command in a container and reports whether it succeeded within timeout. It
// always waits until the command has ended, so that only one runs at a time.
func (r *Runner) runCheck(ctx context.Context, id string, command []string, timeout time.Duration) bool {
	began := time.Now()
	code, err := r.engine.Exec(ctx, id, client.ExecCreateOptions{Cmd: command}, io.Discard)
	return err == nil && code == 0 && time.Since(began) <= cmp.Or(timeout, defaultProbeTimeout)
}
