package qemu

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/rpc"
	"time"

	"github.com/meshd/meshd/test/programs/vm/guest"
	"github.com/meshd/meshd/test/support/packets"
)

// stream is a pipe or a connection in a guest.
type stream struct {
	agent  *rpc.Client
	handle guest.Handle
}

func (s stream) call(method string, t guest.Transfer) (result guest.Transfer, err error) {
	t.Handle = s.handle
	err = s.agent.Call("Agent."+method, t, &result)
	return result, cmp.Or(err, result.Failure.Err())
}

// largestRead exceeds every datagram.
const largestRead = 1 << 17

func (s stream) Read(b []byte) (int, error) {
	result, err := s.call("Read", guest.Transfer{Size: min(len(b), largestRead)})
	return copy(b, result.Data), err
}

func (s stream) Write(b []byte) (int, error) {
	result, err := s.call("Write", guest.Transfer{Data: b})
	return result.Size, err
}

func (s stream) Close() error {
	_, err := s.call("Close", guest.Transfer{})
	return err
}

// copyTo copies the stream to w, if there is one, and closes it. Process.Wait reports if the guest has ended meanwhile.
func (s stream) copyTo(w io.Writer) {
	defer s.Close()
	if w != nil {
		_, _ = io.Copy(w, s)
	}
}

// Conn is a connection whose socket is in a guest.
type Conn struct {
	stream
	local, remote address
	// LostSYN is the result of packets.LostSYN.
	LostSYN bool
}

// Dial opens a connection from a named network namespace of the guest.
func (m *Machine) Dial(namespace string, d packets.Dialer) (*Conn, error) {
	var dialed guest.Dialed
	err := m.agent.Call("Agent.Dial", guest.Dial{Namespace: namespace, Dialer: d}, &dialed)
	if err := cmp.Or(err, dialed.Failure.Err()); err != nil {
		return nil, fmt.Errorf("dial %s %s: %w", d.Network, d.To, err)
	}
	return &Conn{stream{m.agent, dialed.Handle}, address{d.Network, dialed.Local}, address{d.Network, dialed.Remote}, dialed.LostSYN}, nil
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(deadline time.Time) error {
	var t guest.Transfer
	if !deadline.IsZero() {
		t.Timeout = time.Until(deadline)
	}
	_, err := c.call("SetTimeout", t)
	return err
}

// SetReadDeadline is not supported.
func (c *Conn) SetReadDeadline(time.Time) error { return errors.ErrUnsupported }

// SetWriteDeadline is not supported.
func (c *Conn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

type address struct{ network, text string }

func (a address) Network() string { return a.network }
func (a address) String() string  { return a.text }
