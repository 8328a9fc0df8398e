package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

type result struct {
	id     string
	silent bool
	// udpReplied is set if the node's daemon replied over UDP. If silent is also set, the node's TCP port is blocked.
	udpReplied bool
	// port is set only by checkPort.
	port portState
}

// reach reports whether the peer's kernel responds to a TCP connection attempt, by accepting or refusing it.
func reach(ctx context.Context, addr netip.AddrPort) bool {
	err := connect(ctx, addr)
	return err == nil || errors.Is(err, unix.ECONNREFUSED)
}

// accepts reports whether a process listens at addr.
func accepts(ctx context.Context, addr netip.AddrPort) bool { return connect(ctx, addr) == nil }

func connect(ctx context.Context, addr netip.AddrPort) error {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr.String())
	if err != nil {
		return err
	}
	return conn.Close()
}

// portState is the result of a connection to a node's port.
type portState int

const (
	notChecked portState = iota
	portOpen
	portClosed
	portSilent
)
