package sockets

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/meshd/meshd/internal/fdpass"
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
	_, client, err := receiveOne(from, net.FileConn)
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
	if err := fdpass.Send(to, []byte{current}, client); err != nil {
		return err
	}
	_, err = io.ReadFull(to, make([]byte, 1))
	return err
}

// receiveOne reads one byte and the socket that was sent with it.
func receiveOne[S any](from *net.UnixConn, open func(*os.File) (S, error)) (word byte, socket S, err error) {
	data, got, err := fdpass.Receive(from, 1, open)
	if err != nil || len(got) != 1 {
		return 0, socket, cmp.Or(err, errors.New("no file came over the socket"))
	}
	return data[0], got[0], nil
}
