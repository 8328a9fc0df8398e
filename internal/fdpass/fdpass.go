// Package fdpass passes open sockets to another process over a unix socket.
package fdpass

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Send sends data and sockets in one message. The caller must keep the sockets open until it returns.
func Send(to *net.UnixConn, data []byte, sockets ...syscall.Conn) error {
	var fds []int
	for _, s := range sockets {
		raw, err := s.SyscallConn()
		if err != nil {
			return err
		}
		if err := raw.Control(func(fd uintptr) { fds = append(fds, int(fd)) }); err != nil {
			return err
		}
	}
	_, _, err := to.WriteMsgUnix(data, unix.UnixRights(fds...), nil)
	return err
}

// Receive reads up to size bytes and the sockets that came with them. open is net.FileConn or net.FileListener.
func Receive[S any](from *net.UnixConn, size int, open func(*os.File) (S, error)) (data []byte, sockets []S, err error) {
	const maxSockets = 253 // the kernel's limit per message
	data, rights := make([]byte, size), make([]byte, unix.CmsgSpace(4*maxSockets))
	n, rn, _, _, err := from.ReadMsgUnix(data, rights)
	if err != nil {
		return nil, nil, err
	}
	messages, err := unix.ParseSocketControlMessage(rights[:rn])
	if err != nil || len(messages) == 0 {
		return data[:n], nil, err
	}
	fds, err := unix.ParseUnixRights(&messages[0]) // the kernel puts all of them into one
	for _, fd := range fds {
		f := os.NewFile(uintptr(fd), "received socket")
		s, openErr := open(f)
		sockets, err = append(sockets, s), errors.Join(err, openErr, f.Close())
	}
	return data[:n], sockets, err
}

// Copy returns a duplicate of a socket for a child process. The socket's own File would make it blocking for all processes that have it.
func Copy(socket syscall.Conn) (*os.File, error) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	failed := raw.Control(func(of uintptr) { fd, err = unix.FcntlInt(of, unix.F_DUPFD_CLOEXEC, 0) })
	if err = errors.Join(failed, err); err != nil {
		return nil, fmt.Errorf("copy a socket: %w", err)
	}
	return os.NewFile(uintptr(fd), "socket"), nil
}
