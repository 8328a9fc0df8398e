package conditions

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// A disk is filling if it has lost so much in each of the last steps that it would be full within the horizon. The pull of an image
	// does not last that long.
	trendStep, trendSteps, horizon = 5 * time.Minute, 6, 6 * time.Hour
)

// disk has the free bytes of a directory at the last steps, the newest first.
type disk struct {
	free    []int64
	sampled time.Time
}

func (m *monitor) sampleDisks() {
	dirs := append(m.Tasks.EngineDirs(), m.StateDir)
	for _, c := range m.had(store.DiskLow, store.InodesLow, store.DiskFilling) {
		dirs = append(dirs, c.Name) // the engine may not have named its directories yet
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		var fs unix.Statfs_t
		if m.Statfs(dir, &fs) != nil {
			continue // meshd may run in a container that does not see the directory
		}
		low := func(t store.ConditionType, free, limit uint64) {
			if end := limit + limit/4; free < limit || free < end && m.was(t, dir) {
				m.add(store.Condition{Type: t, Name: dir})
			}
		}
		block := uint64(fs.Frsize)
		bytes, inodes := doctor.DiskLimits(&fs)
		low(store.DiskLow, fs.Bavail*block, bytes)
		low(store.InodesLow, fs.Ffree, inodes)
		m.disks[dir] = cmp.Or(m.disks[dir], &disk{})
		if m.disks[dir].filling(int64(fs.Bavail*block), m.was(store.DiskFilling, dir)) {
			m.add(store.Condition{Type: store.DiskFilling, Name: dir})
		}
	}
}

// filling records the free bytes, and reports whether the disk will soon be full. was is the previous result.
func (d *disk) filling(free int64, was bool) bool {
	if time.Since(d.sampled) >= trendStep {
		d.free, d.sampled = slices.Insert(d.free[:min(len(d.free), trendSteps)], 0, free), time.Now()
	}
	steps, critical := len(d.free)-1, free/int64(horizon/trendStep)
	if free > d.free[0]+d.free[0]/4 { // somebody has made room
		return false
	}
	if was { // it ends at a quarter of the rate
		return steps < trendSteps || d.free[steps]-free > trendSteps*critical/4
	}
	for i := range steps {
		if d.free[i+1]-d.free[i] <= critical {
			return false
		}
	}
	return steps == trendSteps && free <= d.free[0]
}
