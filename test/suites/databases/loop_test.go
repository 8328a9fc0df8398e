package databases

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

// loopDisk is an ext4 file system in the file image, with its mount point.
type loopDisk struct{ image, dir string }

// sh runs a script with the image and the mount point as its arguments.
func (l loopDisk) sh(ctx context.Context, script string) error {
	if out, err := exec.CommandContext(ctx, "sh", "-ec", script, "sh", l.image, l.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %s: %w: %s", l.dir, script, err, out)
	}
	return nil
}

func (l loopDisk) format(ctx context.Context) error { return l.sh(ctx, `mkfs.ext4 -q "$1" 3G`) }

// mount switches off the ways in which ext4 helps programs that do not sync. It fails while the earlier mount is in use, whose cache it would get.
func (l loopDisk) mount(ctx context.Context) error {
	return l.sh(ctx, `test -z "$(losetup --associated "$1")"; mkdir -p "$2"; mount -o loop,commit=300,noauto_da_alloc,noinit_itable "$1" "$2"`)
}

// unmount also removes the mount point. That detaches the copies of the mount, and of those below it, in the nodes of other labs.
func (l loopDisk) unmount(ctx context.Context) error {
	return l.sh(ctx, `umount --lazy "$2"; rmdir "$2"`)
}

// cut discards all that has not reached the device, and makes further writes fail.
func (l loopDisk) cut() error {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	dir, err := os.Open(l.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return err
	}
	backing, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if strings.TrimSpace(string(backing)) != l.image { // never the disk of this machine
		return fmt.Errorf("%s is not mounted on %s", l.image, l.dir)
	}
	return unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, noLogFlush)
}
