package lvs

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// The first thread is reserved for the main goroutine. Go does not end that thread, so it would stay in a container's namespace.
func init() { runtime.LockOSThread() }

// inside runs f on a thread in a network namespace. It returns a panic of f as an error: a container with CAP_NET_ADMIN can write invalid data
// to its tables, and package nftables (v0.3.0) panics if lengths are wrong.
func inside(ns *os.File, f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		defer func() {
			if p := recover(); p != nil {
				done <- fmt.Errorf("invalid data in the container's network namespace: %v", p)
			}
		}()
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("enter the container's network namespace: %w", err)
			return
		}
		done <- f()
	}()
	return <-done
}
