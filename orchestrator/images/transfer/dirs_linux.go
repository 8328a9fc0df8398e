package transfer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshd/meshd/internal/proc"
)

// rootInUse returns the data directory of the containerd at a socket, or "" if its process is not visible. It looks for the open
// database, because a directory that merely exists may be left from before a move to another disk.
func rootInUse(socket string) string {
	pid := proc.Listener(strings.TrimPrefix(socket, "unix://"))
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, file := range files {
		path, _ := os.Readlink(file) // it may have been closed
		if root, ok := strings.CutSuffix(path, "/io.containerd.metadata.v1.bolt/meta.db"); ok {
			return root
		}
	}
	return ""
}
