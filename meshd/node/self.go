package node

import (
	"context"
	"net"
	"net/netip"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// ownPort is the network of a manager's client. A manager often calls itself: for its session, as the leader, or through its tunnel. Its
// advertised address may be that of a router, and most routers do not forward connections back to where they came from.
type ownPort struct {
	rpc.Network
	rec Record
}

// Dial implements rpc.Network. It connects to the control port itself if addr is the advertised address.
func (o ownPort) Dial(ctx context.Context, addr string) (net.Conn, error) {
	listen, err := netip.ParseAddrPort(o.rec.ListenAddr)
	if advertised := o.rec.AdvertiseAddr; err == nil && addr == advertised.String() {
		if listen.Addr().IsUnspecified() && machine.Has(advertised.Addr()) {
			listen = netip.AddrPortFrom(advertised.Addr(), listen.Port())
		}
		addr = listen.String() // an unspecified address means this machine
	}
	return o.Network.Dial(ctx, addr)
}
