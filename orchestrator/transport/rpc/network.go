package rpc

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// Network provides the connections of the control port. It is TCP, or that of rpctest, which
// simulates partitions and delays.
type Network interface {
	// Listen opens a node's port at addr (host:port).
	Listen(ctx context.Context, addr string) (net.Listener, error)
	// Dial connects to a port of another node.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// keepAlive detects within 11 s that the other side is gone, unless watchHost sets a shorter
// time. Raft connections and tunnels have no pings and depend on it.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}

// TCP returns the Network that clients and servers use by default.
func TCP() Network { return tcp{} }

// TCPFrom is TCP for a node that others know by a second or floating address. Their firewalls may admit no other, so connections start there.
// If that fails, as behind NAT, the routes choose the source.
func TCPFrom(source netip.Addr) Network { return tcp{source} }

// sourceTimeout limits the attempt from the preferred source. It leaves time for another within raft's limit.
const sourceTimeout = 600 * time.Millisecond

type tcp struct{ source netip.Addr }

// Listen implements Network.
func (tcp) Listen(ctx context.Context, addr string) (net.Listener, error) {
	return (&net.ListenConfig{KeepAliveConfig: keepAlive}).Listen(ctx, "tcp", addr)
}

// Dial implements Network.
func (t tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if t.source.IsValid() && t.routesChooseOther(addr) {
		from := net.Dialer{KeepAliveConfig: keepAlive, LocalAddr: &net.TCPAddr{IP: t.source.AsSlice()}, Timeout: sourceTimeout}
		if conn, err := from.DialContext(ctx, "tcp", addr); err == nil {
			return conn, nil
		}
	}
	return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", addr)
}

// routesChooseOther reports whether a connection to addr would have another source than the preferred one. It sends nothing.
func (t tcp) routesChooseOther(addr string) bool {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return false
	}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return false
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap() != t.source
}
