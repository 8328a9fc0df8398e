package manager

import (
	"context"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/archive"
	"github.com/meshd/meshd/orchestrator/volumes/backups"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
	"github.com/meshd/meshd/orchestrator/volumes/operations"
)

// volumeActions returns what the leader does for each kind of operation on volumes.
func (m *Manager) volumeActions() operations.Actions {
	actions := backups.Actions{Store: m.store, Target: m.target, Disks: disk.Client{Nodes: m.hub}}
	return operations.Actions{
		store.MoveVolumes:    operations.Move(),
		store.ImportVolumes:  archive.Import(disk.Client{Nodes: m.Nodes()}),
		store.BackUpVolumes:  actions.BackUp(),
		store.RestoreVolumes: actions.Restore(),
	}
}

// VolumeProgress returns the progress of the operations on volumes, by ID.
func (m *Manager) VolumeProgress(ctx context.Context) map[string]operations.Progress {
	return m.operations.Progress(ctx)
}
