package proc

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
)

// MemoryLimit returns the lowest memory limit of this process's cgroup and its ancestors in bytes, or zero if there is none.
func MemoryLimit() int64 { return memoryLimit(os.DirFS("/")) }

func memoryLimit(root fs.FS) (lowest int64) {
	const unlimited = 1 << 62 // cgroup v1 shows a number above this instead of "max"
	cgroups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for controller, dir := range eachCgroup(cgroups) {
		file, known := map[string]string{"": "memory.max", "memory": "memory.limit_in_bytes"}[controller]
		if !known {
			continue
		}
		for ; strings.HasPrefix(dir, cgroupRoot); dir = path.Dir(dir) {
			text, _ := fs.ReadFile(root, path.Join(dir, file))
			limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
			if err == nil && limit < unlimited && (lowest == 0 || limit < lowest) {
				lowest = limit
			}
		}
	}
	return lowest
}
