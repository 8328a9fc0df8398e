// Package connqueue passes connections that are already open to a server that expects a listener.
package connqueue

import (
	"net"
	"sync"
)

// Queue is a net.Listener that accepts the connections given to Put.
type Queue struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// New returns an open Queue.
func New() *Queue { return &Queue{conns: make(chan net.Conn), done: make(chan struct{})} }

// Put waits until c is accepted. If the queue is closed, it returns false and leaves c open.
func (q *Queue) Put(c net.Conn) bool {
	select {
	case q.conns <- c:
		return true
	case <-q.done:
		return false
	}
}

// Accept implements net.Listener.
func (q *Queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *Queue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr implements net.Listener.
func (q *Queue) Addr() net.Addr { return &net.TCPAddr{} }
