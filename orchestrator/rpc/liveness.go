package rpc

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/certs"
)

// A dead host is detected by TCP, since a kernel acknowledges packets however busy its processes are. HTTP/2 pings detect
// the rest: a process that hangs, or a dead host behind a proxy.

// hostTimeout is how long a manager's host may acknowledge nothing.
const hostTimeout = 5 * time.Second

// watchHost makes a connection fail after hostTimeout without an acknowledgement. It ignores connections other than TCP.
func watchHost(c net.Conn) error {
	socket, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var setErr error
	err = raw.Control(func(fd uintptr) {
		setErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(hostTimeout.Milliseconds()))
	})
	probes := net.KeepAliveConfig{Enable: true, Idle: hostTimeout - 2*time.Second, Interval: time.Second, Count: 2}
	return errors.Join(err, os.NewSyscallError("setsockopt", setErr), socket.SetKeepAliveConfig(probes))
}

// pings configures HTTP/2 pings: one is sent after a time without any frame, and must be answered within a timeout.
type pings struct{ after, timeout time.Duration }

// pingsFor returns the pings for the connections of callers with a role, on both sides.
//
// Workers get long timeouts, because an overloaded manager answers thousands of pings late. If the workers reconnected then,
// their handshakes would keep it overloaded. Sessions have their own timeouts, which grow with the cluster.
func pingsFor(role certs.Role) pings {
	if role == certs.RoleWorker {
		return pings{after: 15 * time.Second, timeout: 30 * time.Second}
	}
	return pings{after: 3 * time.Second, timeout: 2 * time.Second}
}
