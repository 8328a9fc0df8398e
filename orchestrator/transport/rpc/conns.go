package rpc

import (
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"
)

// connListener accepts the server's connections for one protocol other than requests.
type connListener struct {
	roles []certs.Role // roles that may connect
	quota *quota       // connections per node
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
	mu    sync.Mutex
	open  map[*handedConn]struct{}
}

// offerTimeout is how long a connection waits for Accept.
const offerTimeout = 5 * time.Second

func newConnListener(perNode int, roles ...certs.Role) *connListener {
	return &connListener{roles: roles, quota: &quota{perPeer: perNode}, conns: make(chan net.Conn), done: make(chan struct{}), open: map[*handedConn]struct{}{}}
}

// offer passes a connection to Accept and returns after it has been closed.
func (l *connListener) offer(c *tls.Conn, peer certs.Identity) {
	hc := &handedConn{Conn: c, peer: peer, closed: make(chan struct{}), from: l}
	l.mu.Lock()
	l.open[hc] = struct{}{}
	l.mu.Unlock()
	t := time.NewTimer(offerTimeout)
	defer t.Stop()
	select {
	case l.conns <- hc:
	case <-t.C:
		hc.Close()
	case <-l.done:
		hc.Close()
	}
	<-hc.closed
}

// Accept implements net.Listener.
func (l *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It also closes all accepted connections, because idle ones would
// never end.
func (l *connListener) Close() error {
	l.once.Do(func() { close(l.done) })
	for _, c := range l.openConns() {
		c.Close()
	}
	return nil
}

// openConns returns the open connections.
func (l *connListener) openConns() []*handedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.open))
}

// Addr implements net.Listener.
func (l *connListener) Addr() net.Addr { return &net.TCPAddr{} }

// handedConn is an accepted connection. It notifies the server when it is closed.
type handedConn struct {
	*tls.Conn
	peer   certs.Identity
	from   *connListener
	once   sync.Once
	closed chan struct{}
}

func (c *handedConn) Close() error {
	err := net.ErrClosed
	c.once.Do(func() {
		err = c.Conn.Close()
		c.from.mu.Lock()
		delete(c.from.open, c)
		c.from.mu.Unlock()
		close(c.closed)
	})
	return err
}

// PeerOf returns the verified identity of the other side of a connection from a listener of a Server.
func PeerOf(c net.Conn) certs.Identity {
	if hc, ok := c.(*handedConn); ok {
		return hc.peer
	}
	return certs.Identity{}
}
