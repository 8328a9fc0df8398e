package http1

import (
	"crypto/tls"
	"net"
	"sync"
)

// queue is a net.Listener that hands connections over to net/http's server.
type queue struct {
	conns chan net.Conn
	ended chan struct{}
	end   func()
}

func newQueue() *queue {
	q := &queue{conns: make(chan net.Conn), ended: make(chan struct{})}
	q.end = sync.OnceFunc(func() { close(q.ended) })
	return q
}

// put hands c over to the server. It returns false if the queue is closed.
func (q *queue) put(c net.Conn) bool {
	select {
	case q.conns <- c:
		return true
	case <-q.ended:
		return false
	}
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.ended:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *queue) Close() error {
	q.end()
	return nil
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return &net.TCPAddr{} }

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
