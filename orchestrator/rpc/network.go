package rpc

import (
	"context"
	"net"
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

type tcp struct{}

// Listen implements Network.
func (tcp) Listen(ctx context.Context, addr string) (net.Listener, error) {
	return (&net.ListenConfig{KeepAliveConfig: keepAlive}).Listen(ctx, "tcp", addr)
}

// Dial implements Network.
func (tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", addr)
}
