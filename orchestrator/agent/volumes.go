package agent

import (
	"context"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/tick"
)

// volumesRetry is the delay between attempts to report the volumes. They fail as long as a manager has an earlier version.
var volumesRetry = tick.Backoff{Min: time.Second, Max: 15 * time.Second, Jitter: true}

// volumesTimeout limits an attempt. The engine waits 15 seconds for each plugin that does not respond.
const volumesTimeout = time.Minute

// runVolumeReporter tells the manager of a session which named volumes this node has, and again after each change.
func (a *Agent) runVolumeReporter(ctx context.Context, addr string) error {
	for failures := 0; ; {
		changed, err := a.reportVolumes(ctx, addr)
		var retry <-chan time.Time
		if err == nil {
			failures = 0
		} else {
			if failures++; failures == 1 && errdefs.IsInvalidArgument(err) {
				a.log.Warn("volumes rejected by the manager", "error", err)
			}
			a.log.Debug("cannot report volumes, retrying", "error", err)
			retry = time.After(volumesRetry.Delay(failures))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-retry:
		}
	}
}

func (a *Agent) reportVolumes(ctx context.Context, addr string) (changed <-chan struct{}, err error) {
	ctx, cancel := context.WithTimeout(ctx, volumesTimeout)
	defer cancel()
	list, changed, err := a.cfg.Engine.Volumes(ctx)
	if err != nil {
		return changed, err
	}
	return changed, a.cfg.Client.Call(ctx, addr, protocol.PathVolumes, protocol.VolumeReport{Volumes: list}, &struct{}{})
}
