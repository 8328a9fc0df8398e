// Package proc starts and inspects Linux processes.
//
// [Detached], [Self] and [Standby] prepare processes that outlive the daemon. [Peer] and [Listener] identify the process at the other end
// of a unix socket. [Read], [StateOf] and [MemoryLimit] read files in /proc and in the cgroup file system.
package proc

import (
	"errors"
	"net"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// Detached returns a command that runs in the root directory and in a session of its own, which signals for the caller's process group do
// not reach. It stays in the caller's cgroup.
func Detached(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// Self is like Detached for the running program, even if an upgrade has replaced its file. ps shows it under name.
func Self(name string, args ...string) *exec.Cmd {
	cmd := Detached("/proc/self/exe", args...)
	cmd.Args[0] = name
	return cmd
}

// Start starts a command, and reaps its process if that ends before the caller.
func Start(cmd *exec.Cmd) error {
	err := cmd.Start()
	if err == nil {
		go func() { _ = cmd.Wait() }()
	}
	return err
}

// Peer returns the process that called connect or listen at the other end of a connection (SO_PEERCRED, unix(7)).
func Peer(conn *net.UnixConn) (peer *unix.Ucred, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	failed := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	return peer, errors.Join(failed, err)
}

// Listener returns the PID of the process that listens on the unix socket at path, or zero if none is visible.
func Listener(path string) int {
	pid, _ := FindListener(path) // zero after an error
	return pid
}

// FindListener is like Listener, and also returns why it could not connect.
func FindListener(path string) (pid int, err error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path})
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	peer, err := Peer(conn)
	if err != nil {
		return 0, err
	}
	return int(peer.Pid), nil
}
