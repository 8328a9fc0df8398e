// Package backups backs up and restores the data of volumes and the state of the cluster. See docs/volume-backups.md and
// docs/cluster-backups.md for the manual.
//
// Backups and restores of volumes are operations of meshd/features/volumes. On the leader, this package starts the backups that are due
// (loop.go), and carries out backups (backup.go) and restores (restore.go). The nodes run restic, and reach the backup storage only through
// the leader. This package also has the handlers (routes.go), the checks and the metrics for both kinds of backup.
//
//   - Package backupsapi declares the endpoints.
//   - Package cluster has the file format and the schedules of cluster backups.
//   - Package filestore reads and writes files in a folder or an S3 bucket.
//   - Package restic runs the program restic.
//   - Package snapshots backs up and restores the volumes of a node.
//   - Package target manages the storage of volume backups, and serves it to the nodes.
//
// The commands are in cmd/meshctl/backups. They include "meshctl volume backup" and "meshctl swarm backup".
//
// The core keeps the stored types (orchestrator/store/backups.go). orchestrator/volumes/schedule parses the mesh.backup labels, and decides
// which backups are due and which are kept. meshd/membership and orchestrator/admission start a cluster from a restored state, each in its
// restore.go. The runner executes the command that precedes a backup (engine.Client.BeforeBackup), and meshd/access/allow limits the
// schedules of deployers.
package backups

import (
	"context"
	"log/slog"
	"path/filepath"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/backups/snapshots"
	"github.com/meshd/meshd/meshd/features/backups/target"
	volumesfeature "github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/features/volumes/archive"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/store"
)

// Machine is what the feature needs to back up the volumes of this machine. It is zero in a daemon without an engine.
type Machine struct {
	restic restic.Program
	pauser *snapshots.Pauser
	log    *slog.Logger
}

// Config configures a Machine.
type Config struct {
	Volumes *volumesfeature.Machine
	Cluster *node.Current
	Runner  *runner.Runtime
	// Engine is the path of the engine's socket.
	Engine, StateDir, RunDir string
	Logger                   *slog.Logger
}

// Open lets the machine back up, restore, export and import volumes.
func Open(cfg Config) Machine {
	m := Machine{
		restic: restic.Program{Dir: node.Dir(cfg.StateDir).Restic()}, log: cfg.Logger,
		pauser: snapshots.NewPauser(cfg.Engine, filepath.Join(cfg.RunDir, "paused")),
	}
	n := snapshots.Node{
		Disk: cfg.Volumes.Disk, Restic: m.restic, Cluster: cfg.Cluster,
		Exec: cfg.Runner.Engine.BeforeBackup, Pause: m.pauser.While, Logger: cfg.Logger,
	}
	snapshots.Register(n)
	archive.Register(cfg.Volumes.Disk, cfg.Cluster, n.Copy)
	return m
}

// Feature returns the feature. It needs the feature volumes before it.
func Feature(m Machine) feature.Feature {
	f := feature.Feature{Routes: routes, Checks: allChecks, Metrics: newMetrics(), Manager: m.extendManager, Node: openNode}
	if m.pauser != nil {
		f.Run = m.resumePaused
	}
	return f
}

func (machine Machine) extendManager(m *feature.Manager) {
	t := target.New(target.Config{
		NodeID: m.NodeID, Store: m.Store, Proposer: m.Raft, Confirm: m.Raft.ConfirmLeader, Call: m.Client.Call,
		Restic: machine.restic, Log: m.Log,
	})
	target.Register(m.Server)
	m.Parts = append(m.Parts, t)

	own := actions{Store: m.Store, Target: t, Disks: disk.Client{Nodes: m.Nodes}}
	all, _ := member.Part[operations.Actions](m.Parts)
	all[store.BackUpVolumes], all[store.RestoreVolumes] = own.backUpAction(), own.restoreAction()

	m.Lead("volume backups", func(ctx context.Context, term store.Proposer) error { return newLoop(m.Store, term, m.Log).Run(ctx) })
	m.Lead("backup target", func(ctx context.Context, _ store.Proposer) error { return t.Lead(ctx) })
	m.Lead("backups", func(ctx context.Context, term store.Proposer) error {
		return cluster.NewSchedules(cluster.SchedulesConfig{
			Store: m.Store, Proposer: term, NodeID: m.NodeID, Version: m.Version, Log: m.Log,
		}).Run(ctx)
	})
}

// openNode lets the nodes reach the target through a manager.
func openNode(n feature.Node) feature.NodePart {
	if n.Manager != nil {
		n.Bulk.Handle(target.Path, targetOf(n.Manager))
	}
	return feature.NodePart{}
}

// resumePaused resumes the containers that an earlier daemon has left paused.
func (machine Machine) resumePaused(ctx context.Context) error {
	if err := machine.pauser.Recover(ctx); err != nil && ctx.Err() == nil {
		machine.log.Error("cannot resume containers after a backup", "error", err)
	}
	return nil
}
