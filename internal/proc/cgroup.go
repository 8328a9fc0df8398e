package proc

import (
	"iter"
	"path"
	"strings"
)

const cgroupRoot = "sys/fs/cgroup"

// eachCgroup yields the controllers and directories in the text of /proc/PID/cgroup. The controller is "" for cgroup v2, and the
// directory has no leading slash.
func eachCgroup(text []byte) iter.Seq2[string, string] {
	return func(yield func(controller, dir string) bool) {
		for line := range strings.Lines(string(text)) {
			_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
			controller, dir, _ := strings.Cut(rest, ":")
			if !yield(controller, path.Join(cgroupRoot, controller, dir)) {
				return
			}
		}
	}
}
