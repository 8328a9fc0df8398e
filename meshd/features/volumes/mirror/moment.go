package mirror

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// An unchanged ctime proves that a file is unchanged only if
//   - it is old enough that a further write would get another one, also where times have whole seconds,
//   - the clock has not been set back,
//   - the file was flushed, since a write through mmap sets the times only if its page was clean, and
//   - the file system sets them then, which tmpfs and others do not.
const (
	settleTime = 2 * time.Second
	maxStep    = 500 * time.Millisecond
)

// Moment is a time after which changes to a tree can be found. For the zero value, everything may have changed.
type Moment struct {
	// settled is the time before which a ctime is old enough.
	settled time.Time
	// boot is when the machine started by the wall clock, so it moves when that is set.
	boot time.Time
	// device has the root. It is zero if its time stamps are not reliable.
	device uint64
}

// clock returns the kernel's time, and when the machine started.
func clock() (now, boot time.Time) {
	var wall, up unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME, &wall) // fails only for unknown clocks
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &up)
	now = time.Unix(wall.Unix())
	return now, now.Add(-time.Duration(up.Nano()))
}

func newMoment(root *File, settle time.Duration) Moment {
	now, boot := clock()
	m := Moment{settled: now.Add(-settle), boot: boot}
	var fs unix.Statfs_t
	if unix.Fstatfs(root.handle, &fs) == nil {
		switch uint32(fs.Type) {
		case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
			m.device = root.stat.Dev
		}
	}
	return m
}

// stepped reports whether the clock has been set since the moment.
func (m Moment) stepped() bool {
	_, boot := clock()
	return boot.Sub(m.boot).Abs() > maxStep
}

// quiet reports whether a file last changed well before the moment.
func (m Moment) quiet(f *File) bool {
	return f.stat.Dev == m.device && time.Unix(f.stat.Ctim.Unix()).Before(m.settled)
}

// flush makes the pages of a regular file clean. It costs next to nothing if they are.
func (f *File) flush(ctx context.Context) error {
	if f.kind() != unix.S_IFREG {
		return nil
	}
	if err := f.openData(ctx); err != nil {
		return err
	}
	if err := unix.SyncFileRange(f.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != nil {
		return at(f.Path, fmt.Errorf("flush: %w", err))
	}
	return nil
}

// Mark returns a Moment for a tree that is about to be read.
func Mark(ctx context.Context, dir string) (Moment, error) {
	root, err := openRoot(dir)
	if err != nil {
		return Moment{}, err
	}
	defer root.close()
	if err := root.open(ctx); err != nil {
		return Moment{}, err
	}
	m := newMoment(root, settleTime)
	// Flushing the files one by one would take seconds for 100,000.
	if err := unix.Syncfs(root.fd); err != nil {
		return Moment{}, at(dir, fmt.Errorf("flush: %w", err))
	}
	return m, nil
}

// Changed returns the paths that may have changed since Mark returned. A file that was removed or a tree that was renamed shows as a change
// of its directory.
func (m Moment) Changed(ctx context.Context, dir string) (paths []string, err error) {
	stepped := m.stepped()
	err = walk(ctx, dir, func(f *File) error {
		if stepped || !m.quiet(f) {
			paths = append(paths, f.Path)
		}
		return nil
	})
	return paths, err
}
