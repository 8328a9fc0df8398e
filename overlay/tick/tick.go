// Package tick aligns the daemon's periodic work to reduce wakeups. An idle node spends more CPU time on waking up than on the work
// itself. All components therefore run at multiples of their interval, so that one wakeup serves them all.
// The package also has the pauses between retries: Sleep and Backoff.
//
// This package is internal to meshd. Other modules should not import it.
package tick

import (
	"context"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Next returns the time until the next multiple of interval.
func Next(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().UnixNano())%interval
}

// Wait waits until the next multiple of interval. It returns false if ctx ends first. Unlike Every, it works with testing/synctest.
func Wait(ctx context.Context, interval time.Duration) bool { return Sleep(ctx, Next(interval)) }

// Sleep waits for d, or until ctx ends. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// Every calls f at each multiple of interval until ctx ends. It uses a timerfd, which wakes one thread per tick. A Go runtime timer
// wakes about five and uses twice the CPU time. A system call in f wakes another thread, unless it uses unix.RawSyscall.
func Every(ctx context.Context, interval time.Duration, f func()) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("timerfd_create", err)
	}
	timer := os.NewFile(uintptr(fd), "timer")
	defer timer.Close()
	spec := unix.ItimerSpec{Interval: unix.NsecToTimespec(int64(interval)), Value: unix.NsecToTimespec(int64(Next(interval)))}
	if err := unix.TimerfdSettime(fd, 0, &spec, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	raw, err := timer.SyscallConn()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { timer.Close() })()
	err = raw.Read(func(fd uintptr) (done bool) {
		if expired(fd) {
			f()
		}
		return ctx.Err() != nil
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// expired reports whether a timerfd has expired, and resets its expiration count.
func expired(fd uintptr) bool {
	var times [8]byte
	n, _, _ := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&times)), unsafe.Sizeof(times))
	return n == unsafe.Sizeof(times)
}
