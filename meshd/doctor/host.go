package doctor

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// The names of the checks that package setup acts on.
const (
	LiveRestore   = "live-restore"
	EngineWarning = "engine warning"
	EBPF          = "eBPF"
	Firewall      = "firewall"
)

// clock reports whether a time service keeps the machine's clock right.
func clock() Finding {
	const check = "clock source"
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	switch {
	case err != nil:
		return Skip(check, err)
	case state == unix.TIME_ERROR || t.Status&unix.STA_UNSYNC != 0:
		f := Pass(check, "no time service has set the clock since the machine started")
		f.Advice = "certificates, schedules and logs need the right time: apt install chrony, or timedatectl set-ntp true"
		return f
	}
	return Pass(check, "the clock is synchronised")
}

// DiskLimits returns the free bytes and inodes below which a disk is low: a tenth of it, but no more than a fixed amount.
func DiskLimits(fs *unix.Statfs_t) (bytes, inodes uint64) {
	return min(fs.Blocks*uint64(fs.Frsize)/10, 10e9), min(fs.Files/10, 100_000)
}

// disk reports whether there is space for the state of a manager.
func disk(c Config) Finding {
	const check = "disk"
	dir := cmp.Or(c.StateDir, "/var/lib/meshd")
	var fs unix.Statfs_t
	err := unix.Statfs(dir, &fs)
	for errors.Is(err, os.ErrNotExist) && dir != "/" { // meshd makes it
		dir = filepath.Dir(dir)
		err = unix.Statfs(dir, &fs)
	}
	if err != nil {
		return Skip(check, err)
	}
	free := fs.Bavail * uint64(fs.Frsize)
	bytes, inodes := DiskLimits(&fs)
	if c.Installing {
		bytes, inodes = 1<<30, 1 // the log, a snapshot and the next one
	}
	if fs.Files > 0 && fs.Ffree < inodes {
		return Fail(check, "delete small files: managers stop when they cannot write", "%d inodes are free in %s", fs.Ffree, dir)
	}
	if free < bytes {
		return Fail(check, "make room: managers stop when they cannot write; `du -xh -d 5 $(stat -c %m "+dir+") | sort -h | tail -n 20`"+
			" lists the largest directories", "%d MiB are free in %s", free>>20, dir)
	}
	return Pass(check, "%d GiB are free in %s", free>>30, dir)
}
