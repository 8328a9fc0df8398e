// Package cgroup finds the root of the cgroup2 tree, where programs see the sockets of all processes.
package cgroup

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Root returns a path to the root of the cgroup2 tree, and a function that releases it. Without a
// configured path it uses a private mount: its root is that of all processes, also where cgroup v1 is in use.
func Root(named string) (string, func(), error) {
	if named != "" {
		return named, func() {}, nil
	}
	fsfd, err := unix.Fsopen("cgroup2", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return "", nil, fmt.Errorf("cgroup2: %w", err)
	}
	defer unix.Close(fsfd)
	for _, option := range hostOptions() {
		if err := unix.FsconfigSetFlag(fsfd, option); err != nil {
			return "", nil, fmt.Errorf("cgroup2: option %s: %w", option, err)
		}
	}
	if err := unix.FsconfigCreate(fsfd); err != nil {
		return "", nil, fmt.Errorf("cgroup2: %w", err)
	}
	mount, err := unix.Fsmount(fsfd, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return "", nil, fmt.Errorf("mount cgroup2: %w", err)
	}
	return fmt.Sprintf("/proc/self/fd/%d", mount), func() { unix.Close(mount) }, nil
}

// hostOptions returns the current options of cgroup2, such as nsdelegate. Each new mount replaces them for the whole
// machine (cgroups(7)). It also looks at the mounts of init, since "ip netns exec" hides those below /sys.
func hostOptions() []string {
	for _, process := range []string{"self", "1"} {
		mounts, _ := os.ReadFile("/proc/" + process + "/mountinfo") // init's may not be readable
		if options, mounted := optionsIn(string(mounts)); mounted {
			return options
		}
	}
	return nil
}

// optionsIn returns the options that cgroup2 itself defines, from a table of mounts (proc_pid_mountinfo(5)).
func optionsIn(mountinfo string) (options []string, mounted bool) {
	for line := range strings.Lines(mountinfo) {
		if _, rest, ok := strings.Cut(strings.TrimSpace(line), " - cgroup2 "); ok {
			all := strings.Split(rest[strings.LastIndexByte(rest, ' ')+1:], ",")
			return slices.DeleteFunc(all, func(o string) bool {
				return o == "rw" || o == "ro" || o == "seclabel" || strings.ContainsAny(o, `="`) // the last two are of SELinux
			}), true
		}
	}
	return nil, false
}
