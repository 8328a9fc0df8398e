package rpc

import (
	"context"
	"crypto/tls"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
)

// Callers are checked at the start of a request or connection (authorize.go). Streams and raft
// connections may last for months, so they are checked again periodically. They are closed when
// their node has been removed or demoted, or when its certificate belongs to an old root.

const (
	// recheckPeriod is the interval of these checks.
	recheckPeriod = 500 * time.Millisecond
	// workerRecheckPeriod is the interval on workers, where the checks only find changes of the root.
	workerRecheckPeriod = 10 * time.Second
	// verifiedPerCheck is the number of connections that are reverified per check. After a change
	// of the root, all older connections are closed. With this limit, 1,000 nodes with three
	// connections each reconnect within 15 seconds.
	verifiedPerCheck = 100
)

// openCall is a request that is being handled.
type openCall struct {
	caller certs.Identity
	// set if only managers may use the route
	managersOnly bool
	end          context.CancelCauseFunc
}

// openCalls holds the requests that are being handled.
type openCalls struct {
	mu  sync.Mutex
	all map[*openCall]struct{}
}

// begin returns the context of a request. It ends when its caller loses the permission for it.
// The caller of begin must call done after the handler has returned.
func (o *openCalls) begin(ctx context.Context, id certs.Identity, roles []certs.Role) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(WithPeer(ctx, id))
	c := &openCall{caller: id, managersOnly: managersOnly(roles), end: cancel}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all == nil {
		o.all = map[*openCall]struct{}{}
	}
	o.all[c] = struct{}{}
	return ctx, func() {
		cancel(nil)
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.all, c)
	}
}

func (o *openCalls) list() []*openCall {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.all))
}

// recheck closes requests and connections of nodes that have lost their permission, until ctx
// ends.
func (s *Server) recheck(ctx context.Context) {
	period, listeners := recheckPeriod, s.listeners()
	if s.cfg.Worker {
		period = workerRecheckPeriod
	}
	for tick.Wait(ctx, period) {
		s.recheckCalls(ctx)
		for _, l := range listeners {
			s.recheckConns(ctx, l)
		}
		s.reverifyConns()
	}
}

// trackConn registers the connection of an authenticated caller until done is called.
func (s *Server) trackConn(c *tls.Conn) (done func()) {
	if len(c.ConnectionState().PeerCertificates) > 0 {
		s.conns.Store(c, nil)
	}
	return func() { s.conns.Delete(c) }
}

// reverifyConns verifies the certificates of open connections against the roots that this node
// trusts now. During a change of the root, the old root stays trusted until all nodes have
// certificates that are valid for both. Nodes use these for new connections, so only older
// connections are closed.
func (s *Server) reverifyConns() {
	now, left := s.cfg.Keeper.Generation(), verifiedPerCheck
	s.conns.Range(func(key, _ any) bool {
		c := key.(*tls.Conn) //nolint:forcetypeassert // the map contains nothing else
		below := connOf(c)
		if below.generation.Load() == now {
			return true
		}
		if _, err := s.cfg.Keeper.Verify(c.ConnectionState().PeerCertificates); err != nil {
			s.cfg.Logger.Debug("connection closed", "address", c.RemoteAddr(), "node", certIdentity(c).NodeID, "error", err)
			below.Close() // without a TLS alert, as in recheckConns; the user of the connection gets an error
		}
		below.generation.Store(now)
		left--
		return left > 0
	})
}

func (s *Server) recheckCalls(ctx context.Context) {
	authorizer := s.currentAuthorizer()
	checked := map[string]error{} // results for managers, by node ID
	for _, c := range s.openCalls.list() {
		id := c.caller.NodeID
		if s.cfg.Keeper.Blocked(id) {
			c.end(Removed(id))
			continue
		}
		if authorizer == nil || !c.managersOnly {
			continue
		}
		err, known := checked[id]
		if !known {
			err = authorizer.CheckManager(ctx, id)
			checked[id] = err
		}
		if errdefs.IsPermissionDenied(err) {
			c.end(err)
		}
	}
}

func (s *Server) recheckConns(ctx context.Context, l *connListener) {
	authorizer := s.currentAuthorizer()
	for _, c := range l.openConns() {
		var err error
		if s.cfg.Keeper.Blocked(c.peer.NodeID) {
			err = Removed(c.peer.NodeID)
		} else if authorizer != nil && l == s.raft {
			err = authorizer.CheckRaft(ctx, c.ConnectionState().PeerCertificates[0])
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		s.warn("connection closed", c.Conn, err)
		c.NetConn().Close() // TLS would first try to send an alert, for up to 5 s
		c.Close()
	}
}
