package gossip

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wellknown"
)

type result struct {
	id     string
	silent bool
	// udpReplied is set if the node's daemon replied over UDP. If silent is also set, the node's TCP port is blocked.
	udpReplied bool
	// port is set only by checkPort.
	port portState
}

// dialer is the address that this node advertises. Its connections start there, since firewalls of other nodes may admit no other.
type dialer netip.Addr

// source returns the source address of connections to a peer, or the zero Addr if the kernel chooses it.
func (d dialer) source(to netip.AddrPort) netip.Addr {
	if netip.Addr(d).Unmap().Is4() != to.Addr().Unmap().Is4() || wellknown.IsInside(to.Addr()) {
		return netip.Addr{}
	}
	return link.SourceFor(netip.Addr(d))
}

func (d dialer) dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: d.source(to).AsSlice()}}).DialContext(ctx, "tcp", to.String())
}

// reach reports whether the peer's kernel responds to a TCP connection attempt, by accepting or refusing it. It asks the socket
// again when ctx ends, since the response may have come while this process did not run.
func (d dialer) reach(ctx context.Context, addr netip.AddrPort) bool {
	const poll = 10 * time.Millisecond
	p, err := d.openProber(addr)
	if err != nil {
		return false
	}
	defer p.close()
	p.probe()
	for waits := true; !p.answered(); waits = tick.Sleep(ctx, poll) {
		if !waits {
			return false
		}
	}
	return true
}

// accepts reports whether a process listens at addr.
func (d dialer) accepts(ctx context.Context, addr netip.AddrPort) bool {
	return d.connect(ctx, addr) == nil
}

func (d dialer) connect(ctx context.Context, addr netip.AddrPort) error {
	conn, err := d.dial(ctx, addr)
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
