package http1

import (
	"crypto/tls"
	"net"
)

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

// CloseWrite lets net/http half-close the connection before closing it.
func (b *replayed) CloseWrite() error {
	if c, ok := b.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (b *replayed) NetConn() net.Conn { return b.Conn }

// replayedTLS is a replayed connection that exposes its TLS state to net/http.
type replayedTLS struct {
	replayed
	tls *tls.Conn
}

// ConnectionState returns the state that net/http stores in Request.TLS.
func (b *replayedTLS) ConnectionState() tls.ConnectionState { return b.tls.ConnectionState() }
