package disk

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// maxDepth limits the nesting of directories, since each level needs a descriptor.
const maxDepth = 4096

const stepMeasuring = "measuring"

// Size is the room that data takes on a disk.
type Size struct{ Bytes, Files int64 }

// Measure returns the size of a directory, and a stamp. The stamp changes when a process that starts later changes anything in it,
// because nobody can set a file's ctime.
func Measure(ctx context.Context, dir string) (size Size, stamp string, err error) {
	return measure(ctx, dir, unreported)
}

// measure also reports its progress. Millions of files can take minutes, and the leader gives up on a last pass that seems to hang.
func measure(ctx context.Context, dir string, report func(Progress)) (size Size, stamp string, err error) {
	m := measurement{report: report}
	if err = m.add(ctx, unix.AT_FDCWD, dir, 0); err != nil {
		return Size{}, "", fmt.Errorf("measure %s: %w", dir, err)
	}
	return m.Size, fmt.Sprintf("%016x", m.stamp), nil
}

type measurement struct {
	Size
	// stamp is the sum of a hash for each entry, so their order does not matter.
	stamp  uint64
	report func(Progress)
}

// add measures an entry of a directory. It follows no symbolic links.
func (m *measurement) add(ctx context.Context, parent int, name string, depth int) error {
	var s unix.Stat_t
	if err := unix.Fstatat(parent, name, &s, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	m.Files++
	m.mix(int64(s.Ino), s.Ctim.Nano(), s.Size)
	if s.Mode&unix.S_IFMT != unix.S_IFDIR {
		m.Bytes += s.Blocks * 512 / max(int64(s.Nlink), 1)
		return nil
	}
	if m.Bytes += s.Blocks * 512; depth > maxDepth {
		return errors.New("directories are nested too deeply")
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(256)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for _, name := range names {
			if err := m.add(ctx, fd, name, depth+1); err != nil && !vanished(err) {
				return err
			}
		}
		m.report(Progress{Step: stepMeasuring, Done: m.Bytes})
	}
	return ctx.Err()
}

func (m *measurement) mix(values ...int64) {
	data := make([]byte, 0, 24)
	for _, v := range values {
		data = binary.BigEndian.AppendUint64(data, uint64(v))
	}
	hash := sha256.Sum256(data)
	m.stamp += binary.BigEndian.Uint64(hash[:])
}

// vanished reports whether an entry was removed or replaced while it was measured.
func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}
