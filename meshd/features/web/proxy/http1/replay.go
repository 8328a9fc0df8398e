package http1

import "net"

// replayed is a connection that first returns the bytes that were already read from it.
type replayed struct {
	net.Conn
	read []byte
}

// Read implements net.Conn.
func (b *replayed) Read(into []byte) (int, error) {
	if len(b.read) == 0 {
		return b.Conn.Read(into)
	}
	n := copy(into, b.read)
	if b.read = b.read[n:]; len(b.read) == 0 {
		b.read = nil
	}
	return n, nil
}

// CloseWrite closes the sending side.
func (b *replayed) CloseWrite() error { return CloseWrite(b.Conn) }

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (b *replayed) NetConn() net.Conn { return b.Conn }

// CloseWrite closes the sending side of a connection, which may have TLS or the PROXY protocol.
func CloseWrite(c net.Conn) error {
	if c, ok := c.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return socketOf(c).CloseWrite()
}
