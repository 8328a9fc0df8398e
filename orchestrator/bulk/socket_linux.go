package bulk

import (
	"net"

	"golang.org/x/sys/unix"
)

// keepQueuesShort makes a TCP socket send with BBR, which paces to the rate of the path. Linux's default, CUBIC, sends until a router's
// queue overflows. On a slow link that queue holds seconds, and raft's heartbeats would wait in it. The kernel loads the module on
// demand. If it has none, the socket keeps the default.
func keepQueuesShort(c net.Conn) {
	socket, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr") })
	}
}
