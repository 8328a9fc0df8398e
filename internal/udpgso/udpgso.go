// Package udpgso detects kernels on which UDP generic segmentation offload (UDP_SEGMENT in udp(7)) may corrupt datagrams.
package udpgso

import (
	"strings"

	"golang.org/x/sys/unix"
)

// Broken reports whether this kernel may damage such datagrams. Linux 7.0 to 7.1.4 give them a wrong length and checksum with some
// drivers. The patch level does not tell whether a kernel has the fix, since Ubuntu's is always zero.
func Broken() bool {
	var name unix.Utsname
	_ = unix.Uname(&name) // it fails only for a bad pointer
	return brokenIn(unix.ByteSliceToString(name.Release[:]))
}

func brokenIn(release string) bool {
	return strings.HasPrefix(release, "7.0.") || strings.HasPrefix(release, "7.1.")
}
