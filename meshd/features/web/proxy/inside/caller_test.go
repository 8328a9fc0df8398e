package inside

import (
	"fmt"
	"net/netip"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// Another descriptor of a refused listener keeps the port only if it is that of the next proxy.
func TestRefuseFreesThePort(t *testing.T) {
	need.Network(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	container := exec.Command("sleep", "600")
	container.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := container.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = container.Process.Kill(), container.Wait() }()
	ns := fmt.Sprintf("/proc/%d/ns/net", container.Process.Pid)
	must(exec.Command("nsenter", "--net="+ns, "ip", "link", "set", "lo", "up").Run())
	c, err := Open(ns, Config{})
	must(err)
	defer c.Release()
	calls := []netip.AddrPort{netip.MustParseAddrPort("10.0.1.2:80")}
	must(c.Listen(calls))
	for _, step := range []struct{ shared, wait bool }{{}, {wait: true}, {shared: true, wait: true}} {
		must(control(c.Listeners[0], func(fd int) error {
			other, err := unix.Dup(fd)
			t.Cleanup(func() { unix.Close(other) })
			return err
		}))
		if c.Refuse(step.shared); step.wait {
			eventually.True(t, "the listener is closed", func() bool { return c.open.Load() == 0 })
		}
		if err := c.Listen(calls); (err != nil) != step.shared {
			t.Fatalf("%+v: listening again: error %v", step, err)
		}
	}
}
