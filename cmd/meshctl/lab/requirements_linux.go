package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// checkMachine returns an error if this process could not create a lab. Nothing has been created yet, so nothing needs removing.
func checkMachine(o Options) error {
	if os.Geteuid() != 0 {
		return errors.New("a lab needs root, because it creates namespaces and runs Docker Engines")
	}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]); err != nil {
		return fmt.Errorf("read the capabilities: %w", err)
	}
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_NET_ADMIN
	if sets[0].Effective&needed != needed {
		return errors.New("a lab needs the capabilities CAP_SYS_ADMIN and CAP_NET_ADMIN; if this is a container, start it with --privileged")
	}
	if o.IPv6Only && !hasIPv6() {
		return errors.New("this machine's kernel has no IPv6")
	}
	if !o.Internet {
		return nil
	}
	if o.IPv6Only {
		return errors.New("nodes reach the internet only with IPv4")
	}
	if _, err := exec.LookPath(gatewayProgram); err != nil {
		return fmt.Errorf("nodes reach the internet through %[1]s, which is missing: install the package %[1]s", gatewayProgram)
	}
	return nil
}

// onOverlayfs reports whether a directory is on overlayfs, as most are in a container. An engine cannot mount its own layers there.
func onOverlayfs(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && fs.Type == unix.OVERLAYFS_SUPER_MAGIC
}
