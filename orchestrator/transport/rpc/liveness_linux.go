package rpc

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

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
