package operations

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/orchestrator/store"
)

// pathProgress returns the progress of the leader's operations to another manager.
const pathProgress = "/v1/volumes/progress"

// progressTimeout is how long a manager waits for that.
const progressTimeout = 2 * time.Second

// Config holds the dependencies of a Server. All fields must be set.
type Config struct {
	Store *store.Store
	// Leader returns the control address of the leader, or "" if there is none.
	Leader func() string
	// Call sends a request to another manager.
	Call func(ctx context.Context, addr, path string, in, out any) error
	Log  *slog.Logger
}

// Server runs the operations while its manager leads, and tells their progress on any manager.
type Server struct {
	cfg Config

	mu sync.Mutex
	// runs has the operations that have a goroutine, by ID.
	runs map[string]*Run
}

// NewServer returns a server.
func NewServer(cfg Config) *Server { return &Server{cfg: cfg, runs: map[string]*Run{}} }

// Register adds the server's route.
func (s *Server) Register(r *rpc.Server) {
	r.Handle(pathProgress, func(w http.ResponseWriter, _ *http.Request) { rpc.Reply(w, s.ownProgress()) }, certs.RoleManager)
}

// Progress returns the progress of the running operations by ID. It is empty if the leader does not respond.
func (s *Server) Progress(ctx context.Context) map[string]Progress {
	out := s.ownProgress()
	if addr := s.cfg.Leader(); len(out) == 0 && addr != "" {
		ctx, cancel := context.WithTimeout(ctx, progressTimeout)
		defer cancel()
		if s.cfg.Call(ctx, addr, pathProgress, struct{}{}, &out) != nil {
			return nil
		}
	}
	return out
}

func (s *Server) ownProgress() map[string]Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]Progress{}
	for id, r := range s.runs {
		out[id] = r.reported()
	}
	return out
}
