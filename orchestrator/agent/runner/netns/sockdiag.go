// Package netns inspects the network namespace of a container. It lists the container's sockets, waits until they
// accept connections, and connects to them from inside the namespace.
package netns

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/sockdiag"
)

// diag finds the listening TCP sockets in a process's network namespace.
type diag struct {
	*sockdiag.Conn
	process string // its directory below /proc
}

// openDiag opens a connection to the kernel from the network namespace of a process.
func openDiag(proc string, pid int) (*diag, error) {
	d := &diag{process: filepath.Join(proc, strconv.Itoa(pid))}
	if err := inNetworkOf(d.process, func() (err error) { d.Conn, err = sockdiag.Open(); return err }); err != nil {
		return nil, fmt.Errorf("ask the kernel for sockets: %w", err)
	}
	return d, nil
}

// inNetworkOf calls do on a thread in the network namespace of a process, which is given by its directory below /proc.
func inNetworkOf(process string, do func() error) error {
	theirs, err := os.Open(filepath.Join(process, "ns/net"))
	if err != nil {
		return err
	}
	defer theirs.Close()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer own.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := unix.Setns(int(theirs.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = do()
			if unix.Setns(int(own.Fd()), unix.CLONE_NEWNET) != nil {
				done <- err
				return // the thread ends with this goroutine, because it is still locked
			}
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

// listensOn reports whether a socket listens on one of the ports. It returns an error if the
// process has ended.
func (d *diag) listensOn(ports map[uint16]bool) (found bool, err error) {
	if _, err := os.Stat(d.process); err != nil {
		return false, err
	}
	all, err := d.Listeners()
	return slices.ContainsFunc(all, func(l sockdiag.Listener) bool { return ports[l.Addr.Port()] }), err
}
