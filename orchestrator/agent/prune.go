package agent

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
)

// prunePeriod is the interval between searches for unused networks. Nothing reports when the
// last container that was started by hand leaves a node-local network.
const prunePeriod = time.Minute

// runPruner removes networks from the engine that this node no longer needs. It retries while
// tasks on them are still ending.
func (a *Agent) runPruner(ctx context.Context) error {
	var retry <-chan time.Time
	period := time.NewTicker(prunePeriod)
	defer period.Stop()
	for attempt := 0; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.prunes:
			attempt = 0
		case <-period.C:
		case <-retry:
		}
		keep, settled := a.cluster.networkIDs()
		keep = a.attaching.withHeld(keep)
		err := a.cfg.Engine.PruneNetworks(ctx, keep)
		if err != nil && !errdefs.IsUnavailable(err) && ctx.Err() == nil {
			a.log.Warn("cannot remove unused networks", "error", err)
		}
		if retry = nil; !settled || errdefs.IsUnavailable(err) {
			attempt++
			retry = time.After(a.cfg.Backoff.Delay(attempt))
		}
	}
}
