package transfer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// rootInUse returns the data directory of the containerd at a socket, or "" if its process is not visible. It looks for the open
// database, because a directory that merely exists may be left from before a move to another disk.
func rootInUse(socket string) string {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	if unix.Connect(fd, &unix.SockaddrUnix{Name: strings.TrimPrefix(socket, "unix://")}) != nil {
		return ""
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return ""
	}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", peer.Pid)) // the pattern is valid
	for _, file := range files {
		path, _ := os.Readlink(file) // it may have been closed
		if root, ok := strings.CutSuffix(path, "/io.containerd.metadata.v1.bolt/meta.db"); ok {
			return root
		}
	}
	return ""
}
