// Package snapshots backs up and restores the volumes of a node with restic. The leader calls [BackUp] and [Restore], which send an order
// (a long-running request, see disk.Order) to the node. [Node] carries out these orders.
//
// A backup captures all its volumes at the same point in time. restic first reads them while the containers run. If nothing has changed
// meanwhile, the backup is complete. Otherwise the node pauses the containers ([Pauser]) or has them stopped, and makes a last pass. That
// pass writes to a local copy if the disk has room and the copy is worth its cost. The length of the pause then does not depend on the
// speed of restic or of the backup target.
//
// A backup fails if a file cannot be read, if a path has more than about 4,000 bytes, or if anything writes during the last pass. restic
// holds the listing of a directory in memory, which takes about 1.2 GB for a million files.
package snapshots

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/protocol"
)

const (
	backupOrder  = disk.Order[Backup, Result]("backup")
	restoreOrder = disk.Order[restoration, struct{}]("restore")
)

// Mode says what happens during the last pass to the containers that can write to the volumes.
type Mode string

// The modes.
const (
	Pause Mode = "pause"
	// Stop needs the leader, which stops the tasks at StepHold and lets them start at StepUpload. Other containers are paused.
	Stop Mode = "stop"
	// Live has no last pass, so the files may be from different moments.
	Live Mode = "live"
)

// The steps in the progress of the orders.
const (
	StepBefore  = "running mesh.backup.before"
	StepRead    = "backing up"
	StepCopy    = "making a local copy"
	StepHold    = "stopping the tasks"
	StepLast    = "last pass"
	StepUpload  = "uploading"
	StepRestore = "restoring"
)

// Repository is a node's access to the backups of one volume.
type Repository struct {
	// URL is the base of restic's REST protocol on orchestrator/transport/bulk.
	URL, Password string
}

// Volume is a volume to back up or to restore.
type Volume struct {
	Name       string
	Repository Repository
	// Mark is that of the volume to back up, or empty.
	Mark protocol.VolumeID `json:",omitempty"`
	// Snapshot is the one to restore. For a backup, it is the newest accepted one, or empty.
	Snapshot string
	// Size is that of the snapshot to restore.
	Size int64
	// Age is that of the backup that is closest to the present data, or zero if there is none.
	Age time.Duration
}

// Backup is the order to back up volumes together.
type Backup struct {
	Op      string
	Volumes []Volume
	// Before is a shell command that first runs in the container with the ID Container, or empty.
	Before, Container string
	Mode              Mode
	// MaxPause limits the last pass.
	MaxPause time.Duration
}

// Snapshot is the backup of one volume.
type Snapshot = restic.Snapshot

// Result describes a complete backup.
type Result struct {
	// Snapshots are by the name of the volume.
	Snapshots map[string]Snapshot
	// Renewed names the volumes that have many files, but none that is older than Volume.Age.
	Renewed []string
	// Held is how long containers were paused or stopped, and Age how long ago the volumes had this data.
	Held, Age time.Duration
}

// BackUp lets a node back up volumes.
func BackUp(ctx context.Context, c disk.Client, node string, b Backup, progress func(disk.Progress)) (Result, error) {
	began := time.Now()
	r, err := backupOrder.Give(ctx, c, node, b, progress)
	if err != nil {
		return Result{}, err
	}
	if err := r.check(b.Volumes); err != nil {
		return Result{}, fmt.Errorf("the node reported an invalid backup: %w", err)
	}
	took := time.Since(began)
	r.Held, r.Age = min(max(r.Held, 0), took), min(max(r.Age, 0), took)
	return r, nil
}

func (r Result) check(volumes []Volume) error {
	if len(r.Snapshots) != len(volumes) {
		return fmt.Errorf("%d snapshots for %d volumes", len(r.Snapshots), len(volumes))
	}
	for _, v := range volumes {
		s := r.Snapshots[v.Name]
		if err := restic.CheckID(s.ID); err != nil {
			return err
		}
		if min(s.Size, s.Added, s.Files) < 0 || max(s.Size, s.Added, s.Files) > maxSize {
			return errors.New("impossible size")
		}
	}
	return nil
}

// maxSize is more than any volume has, and leaves room for sums.
const maxSize = 1 << 50

type restoration struct {
	Op     string
	Volume Volume
}

// Restore lets a node restore a volume into the staging copy of the operation with the ID op.
func Restore(ctx context.Context, c disk.Client, node, op string, v Volume, progress func(disk.Progress)) error {
	_, err := restoreOrder.Give(ctx, c, node, restoration{op, v}, progress)
	return err
}
