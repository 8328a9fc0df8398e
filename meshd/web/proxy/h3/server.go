// Package h3 serves HTTP/3 with one server for each local address, so that the clients of a floating address can be sent to its new
// holder. The library sends GOAWAY only when a whole server shuts down.
package h3

import (
	"context"
	"net/netip"
	"sync"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/meshd/web/proxy/clients"
)

// Server accepts connections for all addresses. The embedded server has no connections. It knows the listeners, for Alt-Svc.
type Server struct {
	*http3.Server
	create func() *http3.Server

	mu      sync.Mutex
	current map[netip.Addr]*http3.Server    // nil after Shutdown
	leaving map[*http3.Server]chan struct{} // closed when the server has no connection left
}

// New returns a Server that calls create for each address.
func New(create func() *http3.Server) *Server {
	return &Server{Server: create(), create: create, current: map[netip.Addr]*http3.Server{}, leaving: map[*http3.Server]chan struct{}{}}
}

// ServeListener serves the connections of l until it is closed.
func (q *Server) ServeListener(l *quic.Listener) error {
	return q.Server.ServeListener(quicDispatcher{l, q})
}

// quicDispatcher passes each connection to the server of its address.
type quicDispatcher struct {
	*quic.Listener
	to *Server
}

// Accept implements http3.QUICListener. It returns only errors.
func (d quicDispatcher) Accept(ctx context.Context) (*quic.Conn, error) {
	for {
		conn, err := d.Listener.Accept(ctx)
		if err != nil {
			return nil, err
		}
		go func() {
			if s := d.to.serverAt(clients.Address(conn.LocalAddr())); s != nil {
				_ = s.ServeQUICConn(conn)
			}
			_ = conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
		}()
	}
}

// serverAt returns the server for new connections to an address, or nil after Shutdown.
func (q *Server) serverAt(a netip.Addr) *http3.Server {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.current != nil && q.current[a] == nil {
		q.current[a] = q.create()
	}
	return q.current[a]
}

// Leave asks the clients of an address to reconnect. Their requests may finish.
func (q *Server) Leave(a netip.Addr) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leaveLocked(a)
}

func (q *Server) leaveLocked(a netip.Addr) {
	s := q.current[a]
	if s == nil {
		return
	}
	done := make(chan struct{})
	delete(q.current, a)
	q.leaving[s] = done
	go func() {
		_ = s.Shutdown(context.Background())
		close(done)
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.leaving, s)
	}()
}

// Shutdown asks all clients to leave, and closes the remaining connections when ctx ends.
func (q *Server) Shutdown(ctx context.Context) error {
	err := q.Server.Shutdown(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	for a := range q.current {
		q.leaveLocked(a)
	}
	q.current = nil
	for s, done := range q.leaving {
		select {
		case <-done:
		case <-ctx.Done():
			_ = s.Close()
		}
	}
	return err
}
