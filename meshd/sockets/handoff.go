package sockets

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// The process that serves /var/run/docker.sock must work without the daemon too, so it accepts connections itself and hands them to
// the daemon. It passes the file descriptor, so no data is copied and the audit log identifies the real client:
//
//	process                          daemon
//	connect to the handoff socket ->
//	a byte with the connection    ->
//	                              <- a byte: the daemon serves it now
//
// All later versions of the daemon must support this protocol.

// handoffTime bounds the exchange for one connection.
const handoffTime = 5 * time.Second

// Handoff is a listener for connections that another process hands over.
type Handoff struct{ *net.UnixListener }

// ListenHandoff opens a handoff socket, which only the daemon's own user and group can use.
func ListenHandoff(path string) (Handoff, error) {
	l, err := Listen(path, "")
	return Handoff{l}, err
}

// Accept implements net.Listener.
func (h Handoff) Accept() (net.Conn, error) {
	for {
		from, err := h.AcceptUnix()
		if err != nil {
			return nil, err
		}
		client, err := receive(from)
		from.Close()
		if err == nil {
			return client, nil
		}
		// The other process exited, or timed out and serves the connection itself.
	}
}

func receive(from *net.UnixConn) (net.Conn, error) {
	if err := from.SetDeadline(time.Now().Add(handoffTime)); err != nil {
		return nil, err
	}
	_, f, err := receiveFile(from)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	client, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	if _, err := from.Write([]byte{current}); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

// Hand passes a client's connection to the daemon through the handoff socket at path. On error, the daemon does not serve the
// connection. The caller must close its own copy in either case.
func Hand(client *net.UnixConn, path string) error {
	to, err := net.DialUnix("unix", nil, unixAddr(path))
	if err != nil {
		return err
	}
	defer to.Close()
	if err := to.SetDeadline(time.Now().Add(handoffTime)); err != nil {
		return err
	}
	f, err := duplicate(client, "client")
	if err != nil {
		return err
	}
	defer f.Close()
	if _, _, err := to.WriteMsgUnix([]byte{current}, unix.UnixRights(int(f.Fd())), nil); err != nil {
		return err
	}
	_, err = io.ReadFull(to, make([]byte, 1))
	return err
}

// receiveFile reads one byte and the file that was sent with it.
func receiveFile(from *net.UnixConn) (word byte, f *os.File, err error) {
	data, rights := make([]byte, 1), make([]byte, unix.CmsgSpace(4))
	n, oob, _, _, err := from.ReadMsgUnix(data, rights)
	if err != nil {
		return 0, nil, err
	}
	messages, err := unix.ParseSocketControlMessage(rights[:oob])
	if err != nil || n != 1 || len(messages) != 1 {
		return 0, nil, errors.Join(errors.New("no file came over the socket"), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return 0, nil, fmt.Errorf("read the file from the socket: %w", err)
	}
	return data[0], os.NewFile(uintptr(fds[0]), "received"), nil
}
