package need

import (
	"os"
	"regexp"
	"strconv"
)

var (
	capabilities = regexp.MustCompile(`(?m)^CapEff:\s*(\w+)$`)
	// allUsers matches the uid_map of the machine's own user namespace. Capabilities in any other one do not allow eBPF.
	allUsers       = regexp.MustCompile(`^\s*0\s+0\s+4294967295\s*$`)
	writableCgroup = regexp.MustCompile(`(?m) cgroup2? rw\b`)
)

// IsRoot reports whether Root lets a test run. It is for TestMain, which cannot skip.
func IsRoot() bool {
	const netAdmin, sysAdmin = 1 << 12, 1 << 21 // linux/capability.h
	if users, err := os.ReadFile("/proc/self/uid_map"); os.Geteuid() != 0 || err == nil && !allUsers.Match(users) {
		return false
	}
	status, _ := os.ReadFile("/proc/self/status")
	found := capabilities.FindSubmatch(status)
	if found == nil {
		return false
	}
	have, err := strconv.ParseUint(string(found[1]), 16, 64)
	return err == nil && have&netAdmin != 0 && have&sysAdmin != 0
}

func hasCgroups() bool {
	mounts, _ := os.ReadFile("/proc/self/mounts")
	return writableCgroup.Match(mounts)
}
