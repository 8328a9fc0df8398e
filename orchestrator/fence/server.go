package fence

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// pathRelay takes a request that another manager forwards to the leader.
const pathRelay = "/v1/relay/leases"

// relayed is a request with the node that sent it.
type relayed struct {
	protocol.LeaseRequest
	Node string
}

// Config holds the dependencies of a Server. All fields must be set.
type Config struct {
	Store *store.Store
	// Confirm returns nil if this manager was the leader of a quorum at some moment during the call.
	Confirm func(context.Context) error
	Leader  rpc.Leader
	Log     *slog.Logger
}

// Server answers requests for leases on the leader, and forwards them on other managers.
type Server struct {
	cfg  Config
	term atomic.Pointer[term] // nil unless this manager leads
}

// NewServer returns a server. It grants leases while Lead runs.
func NewServer(cfg Config) *Server { return &Server{cfg: cfg} }

// Register adds the server's routes.
func (s *Server) Register(r *rpc.Server) {
	r.Handle(protocol.PathLeases, s.handler(false), certs.RoleManager, certs.RoleWorker)
	r.Handle(pathRelay, s.handler(true), certs.RoleManager)
}

// Lead grants and expires leases until ctx ends. p must be limited to the current term.
func (s *Server) Lead(ctx context.Context, p store.Proposer) error {
	t := newTerm(s.cfg, p)
	s.term.Store(t)
	defer s.term.Store(nil)
	t.run(ctx)
	return nil
}

func (s *Server) handler(fromManager bool) http.HandlerFunc {
	return rpc.Handler(func(ctx context.Context, req relayed) (protocol.LeaseReply, error) {
		if !fromManager {
			req.Node = rpc.Peer(ctx).NodeID
		}
		return s.answer(ctx, req, !fromManager)
	})
}

func (s *Server) answer(ctx context.Context, req relayed, mayForward bool) (reply protocol.LeaseReply, err error) {
	for _, id := range req.Tasks {
		if !store.IsID(id) { // other texts would let a worker send large requests to the leader
			return reply, rpc.Errorf(errdefs.ErrInvalidArgument, "invalid ID of a task: %.100q", id)
		}
	}
	if t := s.term.Load(); t != nil {
		return t.answer(ctx, req.Node, req.Tasks)
	}
	if !mayForward {
		return reply, rpc.ErrNoLeader
	}
	return rpc.OnLeader[protocol.LeaseReply](ctx, s.cfg.Leader, pathRelay, req, 0)
}
