package agent

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes/mark"
)

// Volumes knows what operations have done to this node's volumes. It is implemented by package disk.
type Volumes interface {
	// Admit returns an error while a container must not be created, or started, with its volumes.
	Admit(ctx context.Context, volumes []protocol.TaskVolume, starting bool) error
	// Mark returns the mark of a volume, and gives it one if it has none. It returns "" if that is not possible.
	Mark(ctx context.Context, name string) mark.Mark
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
		tick.Wake(w.agent.inventory.due) // the engine has no event for a disk that is gone
	}
	if err == nil && starting {
		w.markVolumes(ctx)
	}
	return err
}

// markVolumes notes which data the task is about to write to. The managers store that together with its start.
func (w *worker) markVolumes(ctx context.Context) {
	marks := mark.Set{}
	for _, v := range w.assignment().Volumes {
		if v.Writes && v.Mark == "" && w.agent.cfg.Volumes != nil {
			marks[v.Name] = w.agent.cfg.Volumes.Mark(ctx, v.Name)
			tick.Wake(w.agent.inventory.due)
		}
	}
	if len(marks) > 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.marks = marks
	}
}
