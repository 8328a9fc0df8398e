package wire

import (
	"context"
	"net"
	"net/http"
)

type connKey struct{}

// WithConn returns the context for the requests on a connection.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// ConnOf returns the connection of a request, or nil if it has none of its own, as in a tunnel.
func ConnOf(r *http.Request) net.Conn {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	return conn
}
