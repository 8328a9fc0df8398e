package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/certs"
)

// Protocols of the control port.
const (
	protoRPC    = "h2"
	protoRaft   = "mesh-raft/1"
	protoTunnel = "mesh-tunnel/1"
	protoBulk   = "mesh-bulk/1"
	// ProtoReconnect is the protocol of the connections of Server.Reconnects.
	ProtoReconnect = "mesh-recall/1"
	// protoManager is never chosen. Managers offer it after the one that they want; see turns.
	protoManager = "mesh-manager"
)

const (
	// warningsPerSecond limits the log messages about rejected connections of one node.
	warningsPerSecond = 1.0 / 600
	// shutdownTimeout is how long running requests may continue when the server stops.
	shutdownTimeout = 300 * time.Millisecond
)

// Config configures a Server.
type Config struct {
	Keeper *certs.Keeper
	// Network provides the connections. The default is TCP.
	Network Network
	// Worker says that the port is a worker's. Callers that want a manager fail in the handshake, and try another node.
	Worker bool
	Logger *slog.Logger
}

// Server serves a node's control port.
type Server struct {
	cfg        Config
	raft       *connListener
	tunnels    *connListener
	bulk       *connListener
	reconnects *connListener
	// callers limits the connections for requests, by the role in the certificate.
	callers map[certs.Role]*quota
	// workerBytes limits the bytes per second from each worker.
	workerBytes *RateLimiter
	// allWarnings and nodeWarnings limit the log messages that callers can cause, in total and
	// per node.
	allWarnings  rate.Sometimes
	nodeWarnings *RateLimiter

	mu         sync.RWMutex // protects the fields below
	routes     map[string]route
	authorizer Authorizer // if nil, the roles in certificates count
	listener   net.Listener
	cancel     context.CancelFunc
	closed     bool

	calls     sync.WaitGroup // handlers, connections of listeners, and recheck
	openCalls openCalls
	conns     sync.Map // open connections (*tls.Conn) of callers with a certificate
}

type route struct {
	handler http.HandlerFunc
	roles   []certs.Role
}

// NewServer returns a server that does not listen yet.
func NewServer(cfg Config) *Server {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Network == nil {
		cfg.Network = tcp{}
	}
	s := &Server{
		cfg: cfg, routes: map[string]route{}, callers: map[certs.Role]*quota{},
		allWarnings:  rate.Sometimes{First: 20, Interval: 10 * time.Second},
		nodeWarnings: NewRateLimiter(warningsPerSecond, 1),
		workerBytes:  NewRateLimiter(workerBytes, workerBurst),
		raft:         newConnListener(maxRaftConns, certs.RoleManager),
		tunnels:      newConnListener(maxTunnels, certs.RoleManager, certs.RoleWorker),
		bulk:         newConnListener(maxBulkConns, certs.RoleManager, certs.RoleWorker),
		reconnects:   newConnListener(maxReconnects, certs.RoleManager),
	}
	for _, role := range []certs.Role{anonymous, certs.RoleWorker, certs.RoleManager} {
		l := limitsFor(role)
		s.callers[role] = &quota{perPeer: l.conns, total: l.total, grace: l.grace, memory: l.memory}
	}
	return s
}

// Handle registers the handler for POST requests to a path. Without roles, anyone may call it,
// even without a certificate. Otherwise the caller's certificate must have one of the roles.
func (s *Server) Handle(path string, h http.HandlerFunc, roles ...certs.Role) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.routes[path] = route{handler: h, roles: roles}
}

// Listen opens the port. Errors such as a port in use are returned here, before Serve.
func (s *Server) Listen(addr string) error {
	l, err := s.cfg.Network.Listen(context.Background(), addr)
	if err != nil {
		return fmt.Errorf("rpc: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.listener != nil {
		l.Close()
		return errors.New("rpc: server is already listening or closed")
	}
	s.listener = l
	return nil
}

// Addr returns the address of the server, or nil before Listen.
func (s *Server) Addr() net.Addr {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.listener == nil {
		return nil
	}
	return s.listener.Addr()
}

// Raft returns the listener for raft connections. It is closed with the server.
func (s *Server) Raft() net.Listener { return s.raft }

// Tunnels returns the listener for connections through which nodes can be called. It is closed
// with the server. PeerOf returns the node of a connection.
func (s *Server) Tunnels() net.Listener { return s.tunnels }

// Bulk returns the listener for connections of Client.DialBulk. It is closed with the server.
func (s *Server) Bulk() net.Listener { return s.bulk }

// Reconnects returns the listener for calls of managers to a worker. It is closed with the server.
func (s *Server) Reconnects() net.Listener { return s.reconnects }

// listeners returns the listeners by their protocols.
func (s *Server) listeners() map[string]*connListener {
	return map[string]*connListener{protoRaft: s.raft, protoTunnel: s.tunnels, protoBulk: s.bulk, ProtoReconnect: s.reconnects}
}

// Serve handles requests until the context ends or Close is called. It returns after all handlers
// have returned. Their requests' contexts are cancelled.
func (s *Server) Serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	l := s.listener
	s.cancel = cancel
	closed := s.closed
	s.mu.Unlock()
	if l == nil {
		return errors.New("rpc: Serve called before Listen")
	}
	if closed {
		return nil
	}
	srv := s.httpServer(ctx)
	s.calls.Go(func() { s.recheck(ctx) })
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(tls.NewListener(newListener(l, s.cfg.Logger), s.tls())) }()
	var err error
	select {
	case err = <-failed:
		failed <- nil
	case <-ctx.Done():
	}
	cancel()
	s.closeConns()
	end, done := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer done()
	if srv.Shutdown(end) != nil {
		srv.Close() // interrupts the remaining requests
	}
	<-failed //nolint:errcheck // http.ErrServerClosed
	s.calls.Wait()
	if err != nil {
		return fmt.Errorf("rpc: serve: %w", err)
	}
	return nil
}

// Close ends Serve. It also closes the port if Serve was never called.
func (s *Server) Close() error {
	s.mu.Lock()
	l, cancel := s.listener, s.cancel
	s.closed = true
	s.mu.Unlock()
	s.closeConns()
	if cancel != nil {
		cancel()
		return nil
	}
	if l != nil {
		return l.Close()
	}
	return nil
}

func (s *Server) closeConns() {
	for _, l := range s.listeners() {
		l.Close()
	}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.calls.Add(1)
	defer s.calls.Done()
	defer s.recoverPanic(w, r)
	if conn, ok := r.Context().Value(connKey{}).(*conn); ok {
		conn.countBytes(messageCost) // rejected requests take time, too
	}
	s.mu.RLock()
	rt, ok := s.routes[r.URL.Path]
	s.mu.RUnlock()
	switch {
	case !ok:
		Fail(w, Errorf(errdefs.ErrNotImplemented, "unknown path %s", r.URL.Path))
		return
	case r.Method != http.MethodPost || r.TLS == nil:
		Fail(w, Errorf(errdefs.ErrInvalidArgument, "only POST is supported"))
		return
	}
	id, err := s.peer(*r.TLS)
	if err == nil {
		err = s.authorize(r.Context(), id, rt.roles)
	}
	if err != nil {
		Fail(w, err)
		return
	}
	ctx, done := s.openCalls.begin(r.Context(), id, rt.roles)
	defer done()
	c, r := beginCall(w, r.WithContext(ctx), id)
	defer c.end()
	rt.handler(w, r)
}

// recoverPanic answers a request whose handler panicked.
func (s *Server) recoverPanic(w http.ResponseWriter, r *http.Request) {
	p := recover()
	if p == nil {
		return
	}
	s.cfg.Logger.Error("handler panicked", "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
	Fail(w, fmt.Errorf("internal error in %s", r.URL.Path))
}
