package labtest

import (
	"context"
	"net"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// Netns is the name of a machine's network namespace. A lab's addresses exist only in these namespaces.
type Netns string

// NetnsOf returns the namespace of a node or of lab.Client in the lab with the given name.
func NetnsOf(name, machine string) Netns { return Netns(name + "-" + machine) }

// DialContext connects from the namespace.
func (n Netns) DialContext(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	err = lab.InNetns(string(n), func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// Listen opens a TCP listener in the namespace. The caller closes it.
func (n Netns) Listen(t testing.TB, addr string) (l net.Listener) {
	t.Helper()
	Must(t, lab.InNetns(string(n), func() (err error) {
		l, err = net.Listen("tcp", addr)
		return err
	}))
	return l
}
