package meshd

import (
	"context"
	"path/filepath"

	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/volumes/archive"
	"github.com/meshd/meshd/orchestrator/volumes/backups/pause"
	"github.com/meshd/meshd/orchestrator/volumes/backups/restic"
	"github.com/meshd/meshd/orchestrator/volumes/backups/snapshots"
)

// registerSnapshots lets the node back up, restore, export and import volumes.
func (d *Daemon) registerSnapshots(cfg Config) {
	d.pauser = pause.New(cfg.Engine, filepath.Join(cfg.RunDir, "paused"))
	n := snapshots.Node{
		Disk: d.disk, Restic: restic.Program{Dir: node.Dir(cfg.StateDir).Restic()}, Cluster: clusterLink{d},
		Exec: d.runner.Engine.BeforeBackup, Pause: d.pauser.While, Logger: cfg.Logger,
	}
	snapshots.Register(n)
	archive.Register(d.disk, clusterLink{d}, n.Copy)
}

// resumePaused resumes the containers that an earlier daemon has left paused.
func (d *Daemon) resumePaused(ctx context.Context) {
	if err := d.pauser.Recover(ctx); err != nil && ctx.Err() == nil {
		d.log.Error("cannot resume containers after a backup", "error", err)
	}
}
