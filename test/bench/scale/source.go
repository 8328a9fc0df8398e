package main

import (
	"context"
	"errors"
	"net"
)

// source is an rpc.Network that dials from one loopback address. Real nodes have their own, too, and managers limit the
// handshakes of each.
type source struct{ addr net.IP }

// sourceOf returns the source of the node with a number.
func sourceOf(node int) source {
	return source{net.IPv4(127, byte(1+node>>16), byte(node>>8), byte(node))}
}

// Listen implements rpc.Network.
func (source) Listen(context.Context, string) (net.Listener, error) {
	return nil, errors.ErrUnsupported
}

// Dial implements rpc.Network.
func (s source) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: s.addr}}).DialContext(ctx, "tcp", addr)
}
