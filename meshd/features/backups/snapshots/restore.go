package snapshots

import (
	"context"
	"fmt"

	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

// origin is what a restore must know beyond restic's own data. Each snapshot has it as a tag.
type origin struct {
	// size leaves out the holes of sparse files.
	size  disk.Size
	shift mirror.Shift
}

const originFormat = "meshd bytes=%d files=%d root=%d:%d"

func (o origin) tag() string {
	return fmt.Sprintf(originFormat, o.size.Bytes, o.size.Files, o.shift.UID, o.shift.GID)
}

// parseOrigin returns the origin among tags, or zero if there is none.
func parseOrigin(tags []string) origin {
	for _, tag := range tags {
		var o origin
		_, err := fmt.Sscanf(tag, originFormat, &o.size.Bytes, &o.size.Files, &o.shift.UID, &o.shift.GID)
		if err == nil && min(o.size.Bytes, o.size.Files) >= 0 && max(o.size.Bytes, o.size.Files) <= maxSize {
			return o
		}
	}
	return origin{}
}

func (n Node) restore(ctx context.Context, order restoration, report func(disk.Progress)) (none struct{}, err error) {
	v := order.Volume
	repo, err := n.connect(v.Repository)
	if err != nil {
		return none, err
	}
	tags, err := n.Restic.Tags(ctx, repo, v.Snapshot)
	if err != nil {
		return none, err
	}
	from := parseOrigin(tags)
	return none, n.Disk.Resume(ctx, order.Op, v.Name, from.size, func(ctx context.Context, to disk.Volume) error {
		if from.shift == to.Shift() {
			return n.download(ctx, repo, v, to.Dir, report)
		}
		// The two engines have different settings for userns-remap, so the files need other owners.
		return n.Disk.Scratch(ctx, from.size, func(ctx context.Context, dir string) error {
			if err := n.download(ctx, repo, v, dir, report); err != nil {
				return err
			}
			_, err := mirror.Copy(ctx, mirror.NewSender(dir, from.shift), mirror.NewReceiver(to.Dir, to.Shift()), mirror.Pass{Last: true})
			return err
		})
	})
}

func (n Node) download(ctx context.Context, repo restic.Repository, v Volume, dir string, report func(disk.Progress)) error {
	report(disk.Progress{Step: StepRestore, Total: v.Size})
	return n.Restic.Restore(ctx, repo, v.Snapshot, dir, func(done, total int64) {
		report(disk.Progress{Step: StepRestore, Done: done, Total: total})
	})
}
