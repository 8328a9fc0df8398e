package operations

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// pathProgress returns the progress of the leader's operations to another manager.
const pathProgress = "/v1/volumes/progress"

// progressTimeout is how long a manager waits for that.
const progressTimeout = 2 * time.Second

// Disks gives orders to nodes. disk.Client implements it.
type Disks interface {
	Copy(ctx context.Context, op *store.VolumeOp, p disk.Pass, report func(disk.Progress)) (disk.Copied, error)
	Install(ctx context.Context, op *store.VolumeOp, specs map[string]storage.VolumeSpec,
		progress func(disk.Progress)) ([]store.KeptVolume, error)
	SetAside(ctx context.Context, op *store.VolumeOp, node string) (disk.Aside, error)
	Discard(ctx context.Context, op *store.VolumeOp, node string) ([]store.KeptVolume, error)
	Remove(ctx context.Context, k store.KeptVolume) error
}

// Config holds the dependencies of a Server. All fields must be set.
type Config struct {
	Store  *store.Store
	Disks  Disks
	Leader rpc.Leader
	Log    *slog.Logger
}

// Server runs the operations while its manager leads, and tells their progress on any manager.
type Server struct {
	cfg Config
	// runs has the *Run of each operation that is being carried out, by ID.
	runs sync.Map
}

// NewServer returns a server.
func NewServer(cfg Config) *Server { return &Server{cfg: cfg} }

// Register adds the server's route.
func (s *Server) Register(r *rpc.Server) {
	r.Handle(pathProgress, func(w http.ResponseWriter, _ *http.Request) { rpc.Reply(w, s.ownProgress()) }, certs.RoleManager)
}

// Progress returns the progress of the running operations by ID. It is empty if the leader does not respond.
func (s *Server) Progress(ctx context.Context) map[string]Progress {
	out := s.ownProgress()
	if len(out) == 0 {
		out, _ = rpc.OnLeader[map[string]Progress](ctx, s.cfg.Leader, pathProgress, nil, progressTimeout)
	}
	return out
}

func (s *Server) ownProgress() map[string]Progress {
	out := map[string]Progress{}
	for id, r := range s.runs.Range {
		out[id.(string)] = r.(*Run).reported()
	}
	return out
}
