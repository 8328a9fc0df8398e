package runner

import (
	"fmt"
	"slices"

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

// EngineDirs returns the engine's data directory, followed by the directories of its images.
func (r *Runner) EngineDirs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Compact(append([]string{r.engineRoot}, r.imageDirs...))
}

// findShortage returns the first of the engine's directories whose disk is full, and what it lacks.
func (r *Runner) findShortage() (dir, lacks string) {
	r.mu.Lock()
	was := map[string]string{r.fullDir: r.shortage}
	r.mu.Unlock()
	for _, dir := range r.EngineDirs() {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) != nil {
			continue // meshd may run in a container that does not see the directory
		}
		if lacks := shortage(&fs, was[dir]); lacks != "" {
			return dir, lacks
		}
	}
	return "", ""
}

// checkDisk returns the shortage of the engine's disks, and signals if it has changed.
func (r *Runner) checkDisk() string {
	dir, now := r.findShortage()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case now == r.shortage && dir == r.fullDir:
		return now
	case now == "":
		r.log.Info("disk has room for new tasks again", "directory", r.fullDir)
	default:
		r.log.Warn("disk too full for new tasks", "directory", dir, "lacks", now)
	}
	r.shortage, r.fullDir = now, dir
	notify(r.description)
	return now
}
