// Package sleep scales unused services to zero, and wakes them on demand. Each manager has a [Server]. The leader's Server decides, and the
// others forward requests to it.
//
// A service falls asleep in two steps, so that no connection is lost. The leader first sets store.Service.Sleep, which makes the nodes hold
// new connections. It stops the tasks only if all nodes then confirm that they hold new connections, and that no connection is open.
// Otherwise it undoes the first step. A new leader also undoes that step if it finds a service between the two. DESIGN.md lists the edge
// cases.
package sleep

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// Lease is the least time for which Server.Wake and an election keep a service awake. A session repeats the call within it.
	Lease = 10 * time.Second

	pathRelay = demand.WakePath + "/relay"
	maxCause  = 200 // bytes
)

// Config holds the dependencies of a Server. All fields must be set.
type Config struct {
	Store  *store.Store
	Leader rpc.Leader
	Nodes  http.RoundTripper
	Log    *slog.Logger
}

// Server wakes services on the leader, and forwards the requests on other managers.
type Server struct {
	cfg  Config
	term atomic.Pointer[loop] // nil unless this manager leads
}

// request is a Wake with the least time for which the service stays awake.
type request struct {
	demand.Wake
	Lease time.Duration
}

// NewServer returns a server. Services sleep and wake while Lead runs.
func NewServer(cfg Config) *Server { return &Server{cfg: cfg} }

// Register adds the server's routes.
func (s *Server) Register(r rpc.Router) {
	r.Handle(demand.WakePath, rpc.Handler(func(ctx context.Context, w demand.Wake) (struct{}, error) {
		return struct{}{}, s.wake(ctx, request{Wake: w}, true)
	}), certs.RoleManager, certs.RoleWorker)
	r.Handle(pathRelay, rpc.Handler(func(ctx context.Context, req request) (struct{}, error) {
		return struct{}{}, s.wake(ctx, req, false)
	}), certs.RoleManager)
	r.Handle(pathWhy, rpc.Handler(s.answerWhy), certs.RoleManager)
}

// Lead runs until ctx ends. p must be limited to the current term.
func (s *Server) Lead(ctx context.Context, p store.Proposer) error {
	l := &loop{Config: s.cfg, proposer: p, began: time.Now(), until: map[string]time.Time{}}
	l.hindered, l.checked = map[string]reasons.Awake{}, map[string]reasons.Awake{}
	s.term.Store(l)
	defer s.term.Store(nil)
	return control.Run(ctx, s.cfg.Store, s.cfg.Log.With("loop", "sleep"), l)
}

// Wake wakes a service for a use that nodes do not measure. It writes nothing if the service is awake.
func (s *Server) Wake(ctx context.Context, serviceID, cause string) error {
	return s.wake(ctx, request{demand.Wake{Service: serviceID, Cause: cause}, Lease}, true)
}

func (s *Server) wake(ctx context.Context, req request, mayForward bool) error {
	if !store.IsID(req.Service) {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "invalid ID of a service: %.100q", req.Service)
	}
	printable := strings.FieldsFunc(req.Cause[:min(len(req.Cause), maxCause)], func(r rune) bool { return !unicode.IsPrint(r) })
	req.Cause = strings.ToValidUTF8(strings.Join(printable, " "), "")
	if l := s.term.Load(); l != nil {
		return l.use(ctx, req)
	}
	if !mayForward {
		return rpc.ErrNoLeader
	}
	_, err := rpc.OnLeader[struct{}](ctx, s.cfg.Leader, pathRelay, req, 0)
	return err
}
