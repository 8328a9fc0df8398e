package snapshots

import (
	"context"
	"errors"
	"time"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
)

// Copy calls use with a temporary copy of a volume, whose files are of one moment as in a backup. It returns false and no error if the
// disk has no room for that.
func (n Node) Copy(ctx context.Context, v disk.Volume, maxPause time.Duration, use func(context.Context, string) error) (bool, error) {
	size, _, err := disk.Measure(ctx, v.Dir)
	if err != nil {
		return false, err
	}
	s := &source{Volume: v, size: size, report: func(disk.Progress) {}}
	b := &backup{Backup: Backup{Mode: Pause, MaxPause: maxPause}, node: n, report: s.report, sources: []*source{s}}
	err = b.withCopy(ctx, s, func(ctx context.Context) error {
		if err := b.hold(ctx); err != nil {
			return err
		}
		return use(ctx, s.local.dir)
	})
	if errors.Is(err, errNoRoom) {
		return false, nil
	}
	return true, err
}
