package runner

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/placement"
)

// A disk is full if less than a twentieth of it is free, and also less than these amounts. They are low, because a
// task that depends on the node does not restart while its disk counts as full.
const minFreeBytes, minFreeInodes = 1 << 30, 20_000

// shortage returns what a file system is short of, as a value of label.DiskFull, or "". was is the previous result.
func shortage(fs *unix.Statfs_t, was string) string {
	short := func(what string, free, total, enough uint64) bool {
		limit := min(total/20, enough) // zero if there is no total, as for the inodes of btrfs
		if was == what {
			limit += limit / 2 // so that a disk near the limit does not change its state all the time
		}
		return free < limit
	}
	switch block := uint64(fs.Frsize); {
	case short(placement.NoSpace, fs.Bavail*block, fs.Blocks*block, minFreeBytes):
		return placement.NoSpace
	case short(placement.NoInodes, fs.Ffree, fs.Files, minFreeInodes):
		return placement.NoInodes
	}
	return ""
}

// checkRoom returns an error if so many more bytes would make the disk of a directory full.
func checkRoom(dir string, bytes int64) error {
	var fs unix.Statfs_t
	if bytes == 0 || unix.Statfs(dir, &fs) != nil {
		return nil
	}
	fs.Bavail -= min(fs.Bavail, uint64(bytes)/uint64(fs.Frsize))
	if shortage(&fs, "") == placement.NoSpace {
		return fmt.Errorf("the disk of %s has no room for %s more", dir, humanSize(bytes))
	}
	return nil
}

// checkDisk returns the shortage of the engine's data directory, and signals if it has changed.
func (r *Runner) checkDisk() string {
	var fs unix.Statfs_t
	if unix.Statfs(r.EngineRoot(), &fs) != nil {
		return "" // meshd may run in a container that does not see the directory
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := shortage(&fs, r.shortage)
	switch now {
	case r.shortage:
		return now
	case "":
		r.log.Info("disk has room for new tasks again", "directory", r.engineRoot)
	default:
		r.log.Warn("disk too full for new tasks", "directory", r.engineRoot, "lacks", now)
	}
	r.shortage = now
	notify(r.description)
	return now
}
