package bulk

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/connqueue"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// maxConns limits the connections to one node. Further requests wait.
	maxConns = 32
	// maxIdle connections to all nodes are kept for idleTimeout.
	maxIdle, idleTimeout = 16, 30 * time.Second
	// maxHeader is the maximum size of a header in bytes.
	maxHeader = 64 << 10
)

// Dialer connects to a control port. It is rpc.Client's DialBulk.
type Dialer func(ctx context.Context, addr string) (net.Conn, certs.Identity, error)

// Config holds the dependencies of a Node.
type Config struct {
	NodeID string
	// Incoming accepts the connections of other nodes. It is rpc.Server's Bulk.
	Incoming net.Listener
	// Addrs returns the addresses at which Dial may reach a node.
	Addrs func(protocol.Node) []string
	Dial  Dialer
	// Tunnel is tunnel.Hub's Dial on managers, and nil on workers.
	Tunnel func(ctx context.Context, node string) (net.Conn, error)
	// Manager returns an address for DialManager, or "" if ctx ends before there is one. Only workers need both.
	Manager     func(context.Context) string
	DialManager Dialer
	Logger      *slog.Logger
}

// Node sends and serves the requests of one node.
type Node struct {
	cfg       Config
	mux       *http.ServeMux
	transport *http.Transport
	peers     *peers
	accepted  *connqueue.Queue
}

// New returns a Node. It serves requests while Run runs, and knows no other nodes before SetNodes.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, mux: http.NewServeMux(), peers: newPeers(), accepted: connqueue.New()}
	n.transport = &http.Transport{
		DialContext: n.dial, DisableCompression: true, MaxResponseHeaderBytes: maxHeader,
		MaxConnsPerHost: maxConns, MaxIdleConns: maxIdle, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTimeout,
	}
	n.mux.HandleFunc("GET "+pathConnect, n.handleConnect)
	return n
}

// Handle registers a handler for a pattern of http.ServeMux. Every node of the cluster can call it.
func (n *Node) Handle(pattern string, h http.Handler) { n.mux.Handle(pattern, h) }

// RoundTrip implements http.RoundTripper for URLs of the form http://<node ID>/path. It returns an errdefs.ErrUnavailable if it cannot
// connect to the node.
func (n *Node) RoundTrip(r *http.Request) (*http.Response, error) { return n.transport.RoundTrip(r) }

// SetNodes replaces the nodes of the cluster, which must be sorted by ID. It does not block.
func (n *Node) SetNodes(nodes []protocol.Node) { n.peers.set(nodes) }

// Run serves requests until ctx ends. Then it closes all connections and waits for the handlers.
func (n *Node) Run(ctx context.Context) error {
	var running sync.WaitGroup
	server := &http.Server{
		Handler: n.mux, MaxHeaderBytes: maxHeader, ReadHeaderTimeout: 2 * idleTimeout, IdleTimeout: 2 * idleTimeout,
		ErrorLog:    slog.NewLogLogger(n.cfg.Logger.Handler(), slog.LevelWarn),
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return withConn(ctx, c.(*conn)) },
		ConnState: func(_ net.Conn, s http.ConnState) {
			switch s {
			case http.StateNew:
				running.Add(1)
			case http.StateClosed, http.StateHijacked:
				running.Done()
			default:
			}
		},
	}
	running.Go(func() { _ = server.Serve(n.accepted) }) // fails only when the queue is closed
	running.Go(n.accept)
	<-ctx.Done()
	n.peers.close()
	n.accepted.Close()
	n.cfg.Incoming.Close()
	running.Wait()
	return nil
}

// accept passes the connections of the control port to the HTTP server.
func (n *Node) accept() {
	for {
		raw, err := n.cfg.Incoming.Accept()
		if err != nil {
			return
		}
		n.serve(rpc.PeerOf(raw).NodeID, raw)
	}
}

// serve passes a connection to the HTTP server if the caller is a node of the cluster, and closes it otherwise.
func (n *Node) serve(caller string, raw net.Conn) {
	c, err := n.peers.add(caller, raw)
	if err != nil {
		n.cfg.Logger.Debug("bulk connection refused", "error", err)
		return
	}
	if !n.accepted.Put(c) {
		c.Close()
	}
}

type (
	callerKey struct{}
	// directKey is set for connections that arrived at the control port.
	directKey struct{}
)

func withConn(ctx context.Context, c *conn) context.Context {
	if rpc.PeerOf(c.Conn).NodeID != "" {
		ctx = context.WithValue(ctx, directKey{}, true)
	}
	return WithCaller(ctx, c.node)
}

// Caller returns the verified ID of the node that sent a request.
func Caller(r *http.Request) string {
	node, _ := r.Context().Value(callerKey{}).(string)
	return node
}

// WithCaller returns a context for requests of a node. Tests of handlers use it.
func WithCaller(ctx context.Context, node string) context.Context {
	return context.WithValue(ctx, callerKey{}, node)
}
