package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/meshd/meshd/internal/tick"
)

// ErrNotOpen means that gossip does not listen yet.
var ErrNotOpen = errors.New("gossip: the managers have sent no key yet")

// Ping pings a member over UDP only, repeatedly until it answers or ctx ends. Failure detection also uses TCP
// and other nodes, and so does not notice if UDP is blocked.
func (g *Gossip) Ping(ctx context.Context, id string, addr netip.AddrPort) error {
	list := g.memberlist()
	if list == nil {
		return ErrNotOpen
	}
	for {
		_, err := list.Ping(id, net.UDPAddrFromAddrPort(addr))
		if err == nil {
			return nil
		}
		if !tick.Sleep(ctx, probeTimeout) {
			return err
		}
	}
}
