package recorder

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/internal/proc"
)

// cgroup has the directories of a container's cgroup. They differ only with cgroup v1. memory is empty if that controller is not mounted.
type cgroup struct {
	cpu, memory string
	// quota and pids are those of the controllers cpu and pids.
	quota, pids string
	v1          bool
}

// cgroupMounts returns the mounted hierarchies of both versions.
func cgroupMounts(proc string) ([]*mountinfo.Info, error) {
	f, err := os.Open(filepath.Join(proc, "self", "mountinfo"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return mountinfo.GetMountsFromReader(f, mountinfo.FSTypeFilter("cgroup", "cgroup2"))
}

// cgroupPaths parses /proc/PID/cgroup, and returns the paths of a container's cgroup by controller. The key for cgroup v2 is empty.
//
// All cgroup drivers put the container's ID into the name, so a reused PID gives no result. The paths end with that name, because
// programs such as systemd move themselves to a cgroup below it.
func cgroupPaths(text, container string) map[string]string {
	paths := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		_, rest, _ := strings.Cut(line, ":")
		controllers, path, _ := strings.Cut(rest, ":")
		if before, after, found := strings.Cut(path, container); found {
			suffix, _, _ := strings.Cut(after, "/")
			for controller := range strings.SplitSeq(controllers, ",") {
				paths[controller] = before + container + suffix
			}
		}
	}
	return paths
}

// findCgroup returns the directories for the result of cgroupPaths.
func findCgroup(mounts []*mountinfo.Info, paths map[string]string) (cgroup, error) {
	dir := func(controller string) string {
		for _, m := range mounts {
			has := controller == "" && m.FSType == "cgroup2" || slices.Contains(strings.Split(m.VFSOptions, ","), controller)
			if below, err := filepath.Rel(m.Root, paths[controller]); has && err == nil && filepath.IsLocal(below) {
				path := filepath.Join(m.Mountpoint, below)
				if _, err := os.Stat(path); err == nil { // another mount may hide this one
					return path
				}
			}
		}
		return ""
	}
	if cpu := dir("cpuacct"); cpu != "" { // first, because cgroup v2 has no controllers if both are mounted
		return cgroup{cpu: cpu, memory: dir("memory"), quota: dir("cpu"), pids: dir("pids"), v1: true}, nil
	}
	if both := dir(""); both != "" {
		return cgroup{cpu: both, memory: both, quota: both, pids: both}, nil
	}
	return cgroup{}, fmt.Errorf("find the container's cgroup: %w", fs.ErrNotExist)
}

// reading is the state of a cgroup at one time.
type reading struct {
	at     time.Time
	cpu    time.Duration
	memory uint64
}

// cpuSince returns the average number of busy processors since an earlier reading. It averages over no less than the given time.
func (r reading) cpuSince(before reading, least time.Duration) float64 {
	return float64(max(r.cpu-before.cpu, 0)) / float64(max(r.at.Sub(before.at), least))
}

func (c cgroup) read() (reading, error) {
	memory, err := c.readMemory()
	if err != nil && !isGone(err) { // the memory controller may be disabled
		return reading{}, err
	}
	file, key, unit := "/cpu.stat", "usage_usec ", time.Microsecond
	if c.v1 {
		file, key, unit = "/cpuacct.usage", "", time.Nanosecond
	}
	cpu, err := readNumber(c.cpu+file, key)
	return reading{time.Now(), time.Duration(cpu) * unit, memory}, err
}

// readMemory returns the figure that docker stats shows.
func (c cgroup) readMemory() (uint64, error) {
	if c.memory == "" {
		return 0, nil
	}
	file, key := "/memory.current", "inactive_file "
	if c.v1 {
		file, key = "/memory.usage_in_bytes", "total_inactive_file "
	}
	used, err := readNumber(c.memory+file, "")
	if err != nil {
		return 0, err
	}
	cache, err := readNumber(c.memory+"/memory.stat", key)
	if cache < used {
		used -= cache
	}
	return used, err
}

// readNumber returns the number in the first line of a file that begins with prefix.
func readNumber(file, prefix string) (uint64, error) {
	var buffer [4096]byte
	data, err := proc.Read(file, buffer[:])
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(data) {
		if number, found := bytes.CutPrefix(line, []byte(prefix)); found {
			return strconv.ParseUint(string(bytes.TrimSpace(number)), 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no line that begins with %q", file, prefix)
}

// isGone reports whether a process or cgroup was removed before or while its file was read.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) || errors.Is(err, syscall.ESRCH)
}
