package agent

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/tick"
)

// volumesRetry is the delay between attempts to report the volumes. They fail as long as a manager has an earlier version.
var volumesRetry = tick.Backoff{Min: time.Second, Max: 15 * time.Second, Jitter: true}

// volumesTimeout limits an attempt. The engine waits 15 seconds for each plugin that does not respond.
const volumesTimeout = time.Minute

// Volumes knows what operations have done to this node's volumes. It is implemented by package disk.
type Volumes interface {
	// Admit returns an error while a container must not be created, or started, with its volumes.
	Admit(ctx context.Context, volumes []protocol.TaskVolume, starting bool) error
	// Report returns what the managers should know of the engine's volumes.
	Report(ctx context.Context, all []protocol.Volume) (protocol.VolumeReport, error)
}

// admit returns an error while the task would not find its data. The status of the task then says why.
func (w *worker) admit(ctx context.Context, starting bool) error {
	if w.agent.cfg.Volumes == nil || w.container.State == ContainerRunning {
		return nil
	}
	err := w.agent.cfg.Volumes.Admit(ctx, w.assignment().Volumes, starting)
	if errdefs.IsUnavailable(err) && w.status.Err != err.Error() {
		w.publish(func(s *swarm.TaskStatus) { s.Err = err.Error() })
	}
	return err
}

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
	report := protocol.VolumeReport{Volumes: list}
	if err == nil && a.cfg.Volumes != nil {
		report, err = a.cfg.Volumes.Report(ctx, list)
	}
	if err != nil {
		return changed, err
	}
	return changed, a.cfg.Client.Call(ctx, addr, protocol.PathVolumes, report, &struct{}{})
}
