package doctor

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// LiveRestore is the check of the engine's option of this name.
const LiveRestore = "live-restore"

// clock reports whether a time service keeps the machine's clock right.
func clock() Finding {
	const check = "clock source"
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	switch {
	case err != nil:
		return unseen(check, err)
	case state == unix.TIME_ERROR || t.Status&unix.STA_UNSYNC != 0:
		f := passed(check, "no time service has set the clock since the machine started")
		f.Advice = "certificates, schedules and logs need the right time: apt install chrony, or timedatectl set-ntp true"
		return f
	}
	return passed(check, "the clock is synchronised")
}

// minFreeSpace is the free space under which a manager may stop: its log, a snapshot and the next one have to fit.
const minFreeSpace = 1 << 30

// disk reports whether there is space for the state of a manager.
func disk(dir string) Finding {
	const check = "disk"
	dir = cmp.Or(dir, "/var/lib/meshd")
	var fs unix.Statfs_t
	err := unix.Statfs(dir, &fs)
	for errors.Is(err, os.ErrNotExist) && dir != "/" { // meshd makes it
		dir = filepath.Dir(dir)
		err = unix.Statfs(dir, &fs)
	}
	if err != nil {
		return unseen(check, err)
	}
	free := fs.Bavail * uint64(fs.Bsize)
	if free < minFreeSpace {
		return problem(check, "make room: managers stop when they cannot write, e.g. docker system prune", "%d MiB are free in %s", free>>20, dir)
	}
	return passed(check, "%d GiB are free in %s", free>>30, dir)
}
