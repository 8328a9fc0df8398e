package storage

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"
)

// search looks for a file that was written after some time. Files that the engine has copied from an image keep their older times.
// Directories, sockets and a change of the owner do not count.
type search struct {
	// A file counts if it was modified since then. A file with an older time, as from an archive, counts if it was born since then.
	modified, born time.Time
	// ignore is optional. It gets the path below the root, with a slash at its beginning.
	ignore func(path string) bool
	// limit is the number of entries from which on a directory counts as written, or zero.
	limit int
}

// clockStep is how far the times of files may lag behind the clock.
const clockStep = 10 * time.Millisecond

// finds reports whether there is such a file at a path or below it. What cannot be read counts as one.
func (s search) finds(root string) (found bool) {
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	entries := 0
	_ = filepath.WalkDir(root, func(file string, e fs.DirEntry, err error) error { // the function returns no error
		switch entries++; {
		case err != nil:
			found = !errors.Is(err, fs.ErrNotExist)
		case entries == s.limit:
			found = true
		case e.Type().IsRegular() && (s.ignore == nil || !s.ignore(file[len(root):])):
			found = s.counts(file)
		}
		if found {
			return filepath.SkipAll
		}
		return nil
	})
	return found
}

func (s search) counts(file string) bool {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, file, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_MTIME|unix.STATX_BTIME, &stat); err != nil {
		return !errors.Is(err, unix.ENOENT)
	}
	at := func(t unix.StatxTimestamp) time.Time { return time.Unix(t.Sec, int64(t.Nsec)) }
	return at(stat.Mtime).After(s.modified.Add(-clockStep)) || !s.born.IsZero() && at(stat.Btime).After(s.born)
}

// hideMountPoints backdates the empty files that the engine has created in one mount to attach others, so that no search counts them.
func (s search) hideMountPoints(outer container.MountPoint, all []container.MountPoint) {
	targets := []string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"}
	for _, m := range all {
		targets = append(targets, path.Clean(m.Destination))
	}
	for _, target := range targets {
		below, inside := strings.CutPrefix(target, path.Clean(outer.Destination)+"/")
		if !inside || NetworkPath(outer.Source, false) != "" {
			continue
		}
		root, err := os.OpenRoot(outer.Source) // the task may have put symbolic links there
		if err != nil {
			return
		}
		info, err := root.Lstat(below)
		if err == nil && info.Mode().IsRegular() && info.Size() == 0 && info.ModTime().After(s.modified.Add(-clockStep)) {
			_ = root.Chtimes(below, time.Time{}, time.Unix(0, 0)) // otherwise it counts as data, which is safe
		}
		_ = root.Close()
	}
}
