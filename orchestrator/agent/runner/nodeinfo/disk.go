package nodeinfo

import (
	"fmt"
	"slices"

	"github.com/docker/go-units"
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

// CheckRoom returns an error if so many more bytes would make the disk of a directory full.
func CheckRoom(dir string, bytes int64) error {
	var fs unix.Statfs_t
	if bytes == 0 || unix.Statfs(dir, &fs) != nil {
		return nil
	}
	fs.Bavail -= min(fs.Bavail, uint64(bytes)/uint64(fs.Frsize))
	if shortage(&fs, "") == placement.NoSpace {
		return fmt.Errorf("the disk of %s has no room for %s more", dir, units.HumanSizeWithPrecision(float64(bytes), 3))
	}
	return nil
}

// EngineDirs returns the engine's data directory, followed by the directories of its images.
func (n *Describer) EngineDirs() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Compact(append([]string{n.engineRoot}, n.imageDirs...))
}

// findShortage returns the first of the engine's directories whose disk is full, and what it lacks.
func (n *Describer) findShortage() (dir, lacks string) {
	n.mu.Lock()
	was := map[string]string{n.fullDir: n.shortage}
	n.mu.Unlock()
	for _, dir := range n.EngineDirs() {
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
func (n *Describer) checkDisk() string {
	dir, now := n.findShortage()
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case now == n.shortage && dir == n.fullDir:
		return now
	case now == "":
		n.log.Info("disk has room for new tasks again", "directory", n.fullDir)
	default:
		n.log.Warn("disk too full for new tasks", "directory", dir, "lacks", now)
	}
	n.shortage, n.fullDir = now, dir
	n.changed.Notify()
	return now
}

// TightDisk returns the size of a disk with images of which less than a fifth is free, in space or in inodes, or zero if there is none.
func (n *Describer) TightDisk() int64 {
	n.mu.Lock()
	dirs := n.imageDirs
	n.mu.Unlock()
	for _, dir := range dirs {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) == nil && (fs.Bavail < fs.Blocks/5 || fs.Ffree < fs.Files/5) {
			return int64(fs.Blocks) * int64(fs.Frsize)
		}
	}
	return 0
}
