package cgroup

import (
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCgroupOptions(t *testing.T) {
	const v1 = "33 32 0:28 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu\n"
	for options, want := range map[string][]string{
		"rw": nil,
		"rw,seclabel,nsdelegate,memory_recursiveprot": {"nsdelegate", "memory_recursiveprot"},
		`ro,context="a:b:c:s0:c1,c2",favordynmods`:    {"favordynmods"},
	} {
		got, mounted := optionsIn(v1 + "35 24 0:30 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 none " + options + "\n")
		if !mounted || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, mounted %v; want %q", options, got, mounted, want)
		}
	}
	if _, mounted := optionsIn(v1); mounted {
		t.Error("cgroup v1 counts as cgroup2")
	}
}

// The test changes the options of the whole machine, so it runs only in virtual machines.
func TestCgroupRootKeepsTheHostsOptions(t *testing.T) {
	// These options are those of test/programs/vm/qemu/arguments.go.
	if cmdline, _ := os.ReadFile("/proc/cmdline"); !strings.Contains(string(cmdline), "cryptomgr.notests rdinit=") {
		t.Skip("changes the options of cgroup2; make test-long STEP=kernels runs this test")
	}
	if err := unix.Mount("", "/sys/fs/cgroup", "", unix.MS_REMOUNT, "nsdelegate,memory_recursiveprot"); err != nil {
		t.Fatal(err)
	}
	_, release, err := Root("")
	if err != nil {
		t.Fatal(err)
	}
	release()
	if got, want := hostOptions(), []string{"nsdelegate", "memory_recursiveprot"}; !slices.Equal(got, want) {
		t.Errorf("the host has the options %q, want %q", got, want)
	}
}
