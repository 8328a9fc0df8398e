package admission

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"github.com/containerd/errdefs"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Raft is the part of *consensus.Node that this package needs.
type Raft interface {
	store.Proposer
	// Barrier waits until the store contains every write acknowledged before the call.
	Barrier(ctx context.Context) error
	Members() []consensus.Member
	// AddVoter makes the manager at addr a voter, or a learner until it has caught up.
	AddVoter(ctx context.Context, id, addr string) error
	// Remove removes a manager from raft. It returns nil if the manager is not a member.
	Remove(ctx context.Context, id string) error
	// Without returns the state of the voters that remain without a manager.
	Without(ctx context.Context, id string) (consensus.Rest, error)
}

// Config configures a Server.
type Config struct {
	Store *store.Store
	Raft  Raft
	// Keeper holds the client certificate for external CAs. If it is nil, none is sent.
	Keeper *certs.Keeper
	Logger *slog.Logger
}

// Server handles requests to join, to renew a certificate and to leave. Every manager has one.
type Server struct {
	cfg          Config
	unknownLimit *lookupLimit
	// knownLimit limits the requests of each known node.
	knownLimit *rpc.RateLimiter
	// joinLimit limits what new nodes have this manager store.
	joinLimit *rate.Limiter
	// longLists has an element for each answer with many networks that is being sent.
	longLists chan struct{}
}

// New returns a Server.
func New(cfg Config) *Server {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Server{
		cfg: cfg, unknownLimit: newLookupLimit(), knownLimit: rpc.NewRateLimiter(callsPerSecond, callsBurst),
		joinLimit: rate.NewLimiter(joinBytesPerSecond, joinBytesBurst), longLists: make(chan struct{}, maxLongLists),
	}
}

// Paths of the requests.
const (
	pathJoin     = "/v1/join"
	pathRaftJoin = "/v1/raft/join"
	pathLeave    = "/v1/leave"
	pathRenew    = "/v1/renew"
	pathTrust    = "/v1/trust"
)

var errToken = errors.New("A valid join token is necessary to join this cluster") //nolint:staticcheck // Docker's text

// Register adds the request handlers to a server and makes it reject removed nodes.
func (s *Server) Register(srv *rpc.Server) {
	srv.SetBlocked(s.Blocked)
	srv.Handle(pathJoin, rpc.Handler(s.join))
	srv.Handle(pathRaftJoin, rpc.Handler(s.raftJoin), certs.RoleManager)
	srv.Handle(pathLeave, rpc.Handler(rateLimited(s, s.leave)), certs.RoleManager, certs.RoleWorker)
	srv.Handle(pathRenew, rpc.Handler(s.renew)) // without a role, because a node with an expired certificate has none
	srv.Handle(pathTrust, rpc.Handler(rateLimited(s, s.storeTrust)), certs.RoleManager, certs.RoleWorker)
}

// Blocked reports whether a node was removed from the cluster.
func (s *Server) Blocked(nodeID string) (blocked bool) {
	s.cfg.Store.View(func(v *store.View) { blocked = v.Blocked(nodeID) })
	return blocked
}

// cluster returns the cluster after a barrier.
func (s *Server) cluster(ctx context.Context) (*store.Cluster, error) {
	if err := s.cfg.Raft.Barrier(ctx); err != nil {
		return nil, err
	}
	var c *store.Cluster
	s.cfg.Store.View(func(v *store.View) { c = v.Cluster() })
	if c == nil {
		return nil, rpc.Errorf(errdefs.ErrUnavailable, "the swarm is not initialized yet")
	}
	return c, nil
}

func (s *Server) node(id string) *store.Node {
	var n *store.Node
	s.cfg.Store.View(func(v *store.View) { n = v.Node(id) })
	return n
}

func (s *Server) isMember(id string) bool { return isMember(s.cfg.Raft.Members(), id) }

// update changes a node, if it still exists.
func (s *Server) update(ctx context.Context, id string, change func(*store.Node)) error {
	return store.Transact(ctx, s.cfg.Store, s.cfg.Raft, func(tx *store.Tx) error {
		if n := tx.Node(id); n != nil {
			next := *n
			change(&next)
			tx.Update(&next)
		}
		return nil
	})
}
