package rpc

import (
	"net"
	"sync"
)

// LimitSources returns a listener that closes connections from a source that already has perSource open ones. A whole IPv6
// /64 network counts as one source.
func LimitSources(l net.Listener, perSource int) net.Listener {
	return &sourceListener{Listener: l, open: &quota{perPeer: perSource}}
}

type sourceListener struct {
	net.Listener
	open *quota
}

// Accept implements net.Listener.
func (l *sourceListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if p := l.open.acquire(sourceOf(c.RemoteAddr()), c); p != nil {
			return &sourceConn{Conn: c, leave: sync.OnceFunc(p.release)}, nil
		}
		c.Close()
	}
}

type sourceConn struct {
	net.Conn
	leave func()
}

// Close implements net.Conn.
func (c *sourceConn) Close() error {
	c.leave()
	return c.Conn.Close()
}
