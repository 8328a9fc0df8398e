package overlaytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// OwnRun mounts a separate /run for this process, which must have its own mount namespace. The sockets of its
// WireGuard processes are in dir, where they survive it. Otherwise the nodes on one machine would share their
// names.
func OwnRun(dir string) error {
	sockets := filepath.Join(dir, "wireguard")
	if err := os.MkdirAll(sockets, 0o700); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mount a separate /run: %w", err)
	}
	if err := os.Mkdir("/run/wireguard", 0o700); err != nil {
		return err
	}
	return unix.Mount(sockets, "/run/wireguard", "", unix.MS_BIND, "")
}

// OwnNamespace moves the test's goroutine, and the programs that it starts, to a new network namespace.
func OwnNamespace(t testing.TB) {
	need.Network(t)
	runtime.LockOSThread() // the thread ends with the goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	Command(t, "ip", "link", "set", "lo", "up")
}

// Command runs a program and returns its output. The test fails if the program does.
func Command(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}
