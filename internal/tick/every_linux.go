package tick

import (
	"context"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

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
