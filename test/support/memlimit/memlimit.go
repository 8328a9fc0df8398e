// Package memlimit lets a test exhaust the memory of its eBPF maps, as a limit on meshd's unit does.
//
// The package imports nothing of the product, so the tests of every package may use it.
package memlimit

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

const root = "/sys/fs/cgroup"

// Exhaust calls create in a new cgroup, and then leaves that cgroup no memory until lift is called. The kernel charges the entries of a
// map to the cgroup in which it was created. The test must not run in parallel with others.
func Exhaust(t *testing.T, create func()) (lift func()) {
	t.Helper()
	need.Root(t)
	write := func(dir, file, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0); err != nil {
			t.Fatal(err)
		}
	}
	available, _ := os.ReadFile(root + "/cgroup.controllers")
	own, _ := os.ReadFile("/proc/self/cgroup")
	home := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own)
	if !strings.Contains(string(available), "memory") || home == nil {
		t.Skip("needs the memory controller of cgroup v2")
	}
	if parameters, _ := os.ReadFile("/proc/cmdline"); regexp.MustCompile(`cgroup\.memory=\S*(nokmem|nobpf)`).Match(parameters) {
		t.Skip("this kernel does not charge eBPF maps to cgroups")
	}
	if enabled, _ := os.ReadFile(root + "/cgroup.subtree_control"); !strings.Contains(string(enabled), "memory") {
		if err := os.WriteFile(root+"/cgroup.subtree_control", []byte("+memory"), 0); err != nil {
			t.Skip("cannot enable the memory controller:", err)
		}
		t.Cleanup(func() { write(root, "cgroup.subtree_control", "-memory") })
	}
	dir, err := os.MkdirTemp(root, "meshd-test-")
	if err != nil {
		t.Skip("cannot create a cgroup:", err)
	}
	t.Cleanup(func() { os.Remove(dir) })
	func() {
		pid := strconv.Itoa(os.Getpid())
		write(dir, "cgroup.procs", pid)
		defer write(root+string(home[1]), "cgroup.procs", pid)
		create()
	}()
	lift = func() { write(dir, "memory.max", "max") }
	t.Cleanup(lift)
	write(dir, "memory.max", "0")
	return lift
}
