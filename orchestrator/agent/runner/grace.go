package runner

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/fence/guard"
)

// usualGrace is the engine's grace period.
const usualGrace = 10 * time.Second

// hurry limits the long grace period of a container to the time that its database servers need. After usualGrace, it tells them to
// shut down, since a shell may have swallowed the signal, and PostgreSQL waits for its clients after SIGTERM. It kills the container when
// they have ended.
func hurry(ctx context.Context, id string, servers []storage.ServerProcess) {
	if !tick.Sleep(ctx, usualGrace) {
		return
	}
	for _, s := range servers {
		s.AskToEnd()
	}
	for slices.ContainsFunc(servers, storage.ServerProcess.Lives) {
		if !tick.Sleep(ctx, 200*time.Millisecond) {
			return
		}
	}
	if tick.Sleep(ctx, time.Second) { // a server that is the first process ends the container by itself
		guard.Signal(id, syscall.SIGKILL)
	}
}
