package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// touch gives the regular files among paths a new ctime, and returns their size.
//
// restic skips a file whose times are the same as in the parent snapshot. But only the first write to a mapped page changes them, and a
// coarse clock hides other writes. So a file that was in use while restic read it may change unnoticed. With a new ctime, the next pass
// reads it again, also if that is part of the next backup.
func touch(ctx context.Context, dir string, paths []string) (size int64, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	for _, path := range paths {
		info, err := root.Lstat(path)
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
			err = touchFile(ctx, root, path, info.Sys().(*syscall.Stat_t))
		}
		gone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		unwritable := errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EROFS) // or append-only, which the size shows
		if err != nil && !gone && !unwritable {
			return 0, err
		}
	}
	return size, nil
}

// touchFile sets the access time to what it is, until the clock of the file system has advanced.
func touchFile(ctx context.Context, root *os.Root, path string, before *syscall.Stat_t) error {
	for range 600 {
		if err := root.Chtimes(path, time.Unix(before.Atim.Unix()), time.Time{}); err != nil {
			return err
		}
		if after, err := root.Lstat(path); err != nil || after.Sys().(*syscall.Stat_t).Ctim != before.Ctim {
			return err
		}
		if !tick.Sleep(ctx, 5*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return fmt.Errorf("the file system does not record changes of %q", path)
}
