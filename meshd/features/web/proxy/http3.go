package proxy

import (
	"context"
	"net/netip"
	"sync"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
)

// h3Server serves HTTP/3 with one server for each local address, so that the clients of a floating IP can be sent to its new holder. The
// library sends GOAWAY only when a whole server shuts down. The embedded server has no connections. It knows the listeners, for Alt-Svc.
type h3Server struct {
	*http3.Server
	create func() *http3.Server

	mu      sync.Mutex
	current map[netip.Addr]*http3.Server    // nil after Shutdown
	leaving map[*http3.Server]chan struct{} // closed when the server has no connection left
}

// newH3Server returns an h3Server that calls create for each address.
func newH3Server(create func() *http3.Server) *h3Server {
	return &h3Server{Server: create(), create: create, current: map[netip.Addr]*http3.Server{}, leaving: map[*http3.Server]chan struct{}{}}
}

// ServeListener serves the connections of l until it is closed.
func (q *h3Server) ServeListener(l *quic.Listener) error {
	return q.Server.ServeListener(quicDispatcher{l, q})
}

// quicDispatcher passes each connection to the server of its address.
type quicDispatcher struct {
	*quic.Listener
	to *h3Server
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
func (q *h3Server) serverAt(a netip.Addr) *http3.Server {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.current != nil && q.current[a] == nil {
		q.current[a] = q.create()
	}
	return q.current[a]
}

// Leave asks the clients of an address to reconnect. Their requests may finish.
func (q *h3Server) Leave(a netip.Addr) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leaveLocked(a)
}

func (q *h3Server) leaveLocked(a netip.Addr) {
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
func (q *h3Server) Shutdown(ctx context.Context) error {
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
