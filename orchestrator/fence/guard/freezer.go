package guard

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// freezer matches the cgroup of a process in the freezer of cgroup v1. Unlike that of v2, it delays even SIGKILL, so a paused container
// would keep its locks.
var freezer = regexp.MustCompile(`(?m)^\d+:freezer:(.+)$`)

// thaw lets the processes of a cgroup of the freezer continue.
func thaw(cgroup string) {
	mounts, _ := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup")) // the next round tries again
	for _, m := range mounts {
		// If meshd itself runs in a container, it sees only a part of the hierarchy.
		below, err := filepath.Rel(m.Root, cgroup)
		if err == nil && filepath.IsLocal(below) && slices.Contains(strings.Split(m.VFSOptions, ","), "freezer") {
			_ = os.WriteFile(filepath.Join(m.Mountpoint, below, "freezer.state"), []byte("THAWED"), 0) // fails if the container has ended
		}
	}
}
