package link

import (
	"fmt"
	"runtime"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// The first thread is reserved for the main goroutine, so that it never enters another namespace. Go does not end that thread, and
// /proc/self shows its namespace as that of the process.
func init() { runtime.LockOSThread() }

// InTemporaryNamespace runs fn in a temporary network namespace.
func InTemporaryNamespace(fn func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine, and the namespace with it
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("namespace: %w", err)
			return
		}
		done <- fn()
	}()
	return <-done
}

// CanTunnel returns an error if the kernel has no VXLAN.
func CanTunnel() error {
	return inNamespace(func(h *netlink.Handle) error {
		return h.LinkAdd(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: VXLANName}, FlowBased: true, Port: wellknown.VXLANPort})
	})
}

// inNamespace runs change in a temporary network namespace.
func inNamespace(change func(*netlink.Handle) error) error {
	return InTemporaryNamespace(func() error {
		h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
		if err != nil {
			return fmt.Errorf("netlink: %w", err)
		}
		defer h.Close()
		return change(h)
	})
}
