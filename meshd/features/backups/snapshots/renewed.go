package snapshots

import (
	"context"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

// manyFiles is more than a program such as Redis or SQLite has, which writes to all its files in normal use.
const manyFiles = 16

// renewedSince reports whether a volume has many files, and all were written after a time. A database server has some that it writes only
// when it initialises an empty directory.
func (s *source) renewedSince(ctx context.Context, since time.Time) bool {
	return s.snapshot.Files >= manyFiles && mirror.Walk(ctx, s.Dir, mirror.Shift{}, func(f *mirror.File) error {
		if f.Mode&unix.S_IFMT == unix.S_IFREG && !f.Mtime.After(since) {
			return fs.SkipAll
		}
		return nil
	}) == nil
}
