package disk

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A copy leaves a tenth of the disk free, or these amounts if they are less. That is twice the limit at which a node takes no new tasks.
const reserveBytes, reserveFiles = 2 << 30, 40_000

// spacePoll is how often the reserve is checked during a copy.
const spacePoll = 100 * time.Millisecond

// space returns the free room on the disk of a directory, and how much of it is reserved.
func space(dir string) (free, reserve Size, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return free, reserve, fmt.Errorf("read the free space of %s: %w", dir, err)
	}
	block := int64(s.Frsize)
	return Size{int64(s.Bavail) * block, int64(s.Ffree)}, Size{min(int64(s.Blocks)*block/10, reserveBytes), int64(min(s.Files/10, reserveFiles))}, nil
}

// checkRoom returns an error if more data would use the reserve of a directory's disk.
func checkRoom(dir string, need Size) error {
	free, reserve, err := space(dir)
	human := func(n int64) string { return units.HumanSizeWithPrecision(float64(n), 3) }
	switch {
	case err != nil:
		return err
	case need.Bytes <= 0 && free.Bytes < reserve.Bytes:
		return rpc.Errorf(errdefs.ErrResourceExhausted, "not enough disk space: the last %s must stay free", human(reserve.Bytes))
	case need.Bytes > free.Bytes-reserve.Bytes:
		return rpc.Errorf(errdefs.ErrResourceExhausted, "not enough disk space: the data needs %s, and the disk has %s, of which %s must stay free",
			human(need.Bytes), human(free.Bytes), human(reserve.Bytes))
	case reserve.Files > 0 && need.Files > free.Files-reserve.Files: // btrfs has no limit
		return rpc.Errorf(errdefs.ErrResourceExhausted, "not enough inodes: the disk has %d, of which %d must stay free", free.Files, reserve.Files)
	}
	return nil
}

// withRoom calls write if the disk of a directory has room, and interrupts it when only the reserve is left.
func withRoom(ctx context.Context, dir string, need Size, write func(context.Context) error) error {
	if err := checkRoom(dir, need); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		every(ctx, spacePoll, func() {
			if err := checkRoom(dir, Size{}); err != nil {
				cancel(err)
			}
		})
	})
	return explain(ctx, write(ctx))
}
