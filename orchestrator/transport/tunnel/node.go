package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/connqueue"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// backlog is the number of invitations that may wait. More are dropped, and the managers repeat
// them.
const backlog = 64

// NodeConfig holds the dependencies of a Node. All fields are required.
type NodeConfig struct {
	// Dial connects to a manager. It is rpc.Client's DialTunnel.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Handler handles the requests of managers.
	Handler http.Handler
	Logger  *slog.Logger
}

// Node is the node's side.
type Node struct {
	cfg     NodeConfig
	invited chan protocol.Tunnel

	mu   sync.Mutex
	open map[*nodeConn]struct{}
}

// NewNode returns a Node. It handles requests only while Run runs.
func NewNode(cfg NodeConfig) *Node {
	return &Node{cfg: cfg, invited: make(chan protocol.Tunnel, backlog), open: map[*nodeConn]struct{}{}}
}

// Accept queues invitations. It does not block.
func (n *Node) Accept(invitations []protocol.Tunnel) {
	for _, t := range invitations {
		select {
		case n.invited <- t:
		default:
			n.cfg.Logger.Warn("too many tunnel invitations, one dropped", "manager", t.Manager)
		}
	}
}

// Run handles requests of managers until ctx ends. Then it closes all connections.
func (n *Node) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	l := connqueue.New()
	server := &http.Server{
		Handler: n.cfg.Handler, ReadHeaderTimeout: handshakeTimeout, IdleTimeout: 2 * idleTimeout,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(n.cfg.Logger.Handler(), slog.LevelDebug),
	}
	g.Go(func() error {
		if err := server.Serve(l); !errors.Is(err, net.ErrClosed) && !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("tunnel: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		<-ctx.Done()
		server.Close()
		n.closeConns(func(*nodeConn) bool { return true }) // the server does not close hijacked ones
		return nil
	})
	g.Go(func() error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case t := <-n.invited:
				g.Go(func() error { n.connect(ctx, t, l); return nil })
			}
		}
	})
	return g.Wait()
}

// connect connects to the manager that invited this node, and passes the connection to the HTTP
// server.
func (n *Node) connect(ctx context.Context, t protocol.Tunnel, l *connqueue.Queue) {
	c, err := n.cfg.Dial(ctx, t.Manager)
	if err == nil {
		c.SetWriteDeadline(time.Now().Add(handshakeTimeout)) // fails only on a closed connection, as the write will
		_, err = io.WriteString(c, t.Number)
	}
	if err != nil {
		n.cfg.Logger.Warn("cannot connect to manager", "manager", t.Manager, "error", err)
		if c != nil {
			c.Close()
		}
		return
	}
	c.SetWriteDeadline(time.Time{})
	a := &nodeConn{plainConn{c}, t.Manager, n}
	n.mu.Lock()
	n.open[a] = struct{}{}
	n.mu.Unlock()
	if !l.Put(a) {
		a.Close()
	}
}

// nodeConn is a connection on which this node handles requests. The node tracks it until it is
// closed.
type nodeConn struct {
	plainConn
	manager string
	node    *Node
}

// Close implements net.Conn.
func (a *nodeConn) Close() error {
	a.node.mu.Lock()
	delete(a.node.open, a)
	a.node.mu.Unlock()
	return a.Conn.Close()
}

// Disconnect closes the connections to the manager at an address. Call it when a manager was
// demoted or removed, which could otherwise still send requests.
func (n *Node) Disconnect(manager string) {
	n.closeConns(func(a *nodeConn) bool { return a.manager == manager })
}

func (n *Node) closeConns(match func(*nodeConn) bool) {
	n.mu.Lock()
	open := slices.Collect(maps.Keys(n.open))
	n.mu.Unlock()
	for _, a := range open {
		if match(a) {
			a.Close()
		}
	}
}

// plainConn hides from the HTTP server that a connection uses TLS. Otherwise the server would look
// for a handler of the negotiated protocol.
type plainConn struct{ net.Conn }

// NetConn returns the underlying connection.
func (p plainConn) NetConn() net.Conn { return p.Conn }

// CloseWrite closes the writing side of an upgraded connection.
func (p plainConn) CloseWrite() error {
	if half, ok := p.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
