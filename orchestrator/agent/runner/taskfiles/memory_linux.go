package taskfiles

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// ensureMemoryDir makes sure that MemoryDir is in memory. On most machines, /run already is.
// Otherwise it mounts a tmpfs, with the option noswap if the kernel supports it (6.4).
func (s *Store) ensureMemoryDir() error {
	s.mounting.Lock()
	defer s.mounting.Unlock()
	dir := s.MemoryDir
	if dir == "" {
		return errors.New("no directory in memory is configured")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	if fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC {
		return nil
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	err := unix.Mount("tmpfs", dir, "tmpfs", flags, "mode=0700,noswap")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("tmpfs", dir, "tmpfs", flags, "mode=0700")
	}
	if err != nil {
		return fmt.Errorf("mount tmpfs on %s: %w", dir, err)
	}
	return nil
}

// confine gives the files of a task a file system of their own, so that it cannot fill that of the others.
func (s *Store) confine(task string) error {
	dir, _ := s.filesDir(task) // MkdirAll refuses an empty one
	if err := cmp.Or(s.ensureMemoryDir(), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	if written, _ := os.ReadDir(dir); len(written) > 0 { // by an earlier attempt
		return nil
	}
	return unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprint("mode=0700,size=", 2*maxPayloads))
}

// removeFiles removes the directory of a task, which may be confined.
func removeFiles(dir string) error {
	_ = unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // most are no mount points
	return os.RemoveAll(dir)
}

// allowExec lets containers execute their files in MemoryDir. /run usually has the option noexec, which bind mounts inherit.
func (s *Store) allowExec() error {
	dir := s.MemoryDir
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil || fs.Flags&unix.ST_NOEXEC == 0 {
		return err
	}
	const flags = unix.MS_REMOUNT | unix.MS_BIND | unix.MS_NOSUID | unix.MS_NODEV
	if err := unix.Mount("", dir, "", flags, ""); !errors.Is(err, unix.EINVAL) { // EINVAL means that it is no mount point yet
		return err
	}
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	return unix.Mount("", dir, "", flags, "")
}

// keptFree is the space in bytes that secrets and configs leave in their file system, or a quarter of
// it if that is less. It usually is /run, which systemd and the engine need, too. On many machines it
// has a tenth of the memory, and a task may have files of limits.TaskFiles.
const keptFree = 64 << 20

// checkSpace returns an error if there is no space for size further bytes in MemoryDir.
func (s *Store) checkSpace(size int) error {
	if size <= 0 {
		return nil
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(s.MemoryDir, &fs); err != nil {
		return fmt.Errorf("%s: %w", s.MemoryDir, err)
	}
	total, free := fs.Blocks*uint64(fs.Bsize), fs.Bavail*uint64(fs.Bsize)
	if total > 0 && uint64(size)+min(keptFree, total/4) > free { // a tmpfs without a limit has the size 0
		return fmt.Errorf("they take %d KiB, and only %d KiB are free in %s, a part of which must stay free", size>>10, free>>10, s.MemoryDir)
	}
	return nil
}
