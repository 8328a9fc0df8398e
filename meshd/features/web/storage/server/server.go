package server

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Limits of the storage. Every manager and every proxy has all files in memory.
const (
	// maxFiles is the maximum number of files. A certificate has three.
	maxFiles = 100_000
	// maxBytes is the maximum size of all values together.
	maxBytes = 256 << 20
)

// Per-node limits. The node that orders the certificates writes about 20 KB for each.
const (
	// callsPerSecond limits requests after an initial callsBurst. A request that scans all files counts as allFilesCost requests.
	callsPerSecond, callsBurst = 100, 1000
	allFilesCost               = 100
	// bytesPerSecond limits what a node stores after an initial bytesBurst. Each write counts writeCost bytes more.
	bytesPerSecond, bytesBurst = 256 << 10, 16 << 20
	writeCost                  = 1 << 10
)

// Config configures a Server.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Leader   rpc.Leader
	// Confirm returns nil if this manager is still the leader.
	Confirm func(context.Context) error
	// First reports whether this manager is the first leader since the cluster was created or restored.
	First  func() bool
	Logger *slog.Logger
}

// Server is a manager's part of the storage.
type Server struct {
	cfg   Config
	feed  feed
	calls *rpc.RateLimiter
	bytes *rpc.RateLimiter
	// watching and locking count the long-running requests of each node.
	watching, locking running

	mu        sync.Mutex
	locks     *locks // nil if this manager is not the leader
	wasLeader bool   // whether this manager has been the leader
}

// New returns a Server. Run must be called.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, calls: rpc.NewRateLimiter(callsPerSecond, callsBurst), bytes: rpc.NewRateLimiter(bytesPerSecond, bytesBurst), feed: newFeed()}
}

// Register adds the handlers to the control port. All nodes of the swarm may use them, because each one serves HTTPS for all hosts.
func (s *Server) Register(to *rpc.Server) {
	to.Handle(message.PathWatch, s.handleWatch, certs.RoleManager, certs.RoleWorker)
	to.Handle(message.PathWrite, rpc.Handler(s.handleWrite), certs.RoleManager, certs.RoleWorker)
	to.Handle(message.PathLock, rpc.Handler(s.handleLock), certs.RoleManager, certs.RoleWorker)
}

// Run sends the changes of files to the streams of handleWatch until ctx ends.
func (s *Server) Run(ctx context.Context) error { return s.feed.run(ctx, s.cfg.Store) }

// admit checks that the caller is in the swarm and applies its rate limit. The request counts as cost requests.
func (s *Server) admit(ctx context.Context, cost int) error {
	node := rpc.Peer(ctx).NodeID
	if !s.cfg.Store.AwaitNode(ctx, node) {
		return rpc.Errorf(errdefs.ErrPermissionDenied, "node %s is not in the swarm", node)
	}
	return s.calls.Wait(ctx, node, cost)
}

// isMember reports whether a node is in the swarm. The TLS handshake does not prove that: a node that leaves before its first
// session keeps a valid certificate.
func (s *Server) isMember(node string) (known bool) {
	s.cfg.Store.View(func(v *store.View) { known = v.Node(node) != nil })
	return known
}

func (s *Server) handleWrite(ctx context.Context, req message.WriteRequest) (message.WriteReply, error) {
	err := s.write(ctx, req)
	return message.WriteReply{Index: s.changed()}, err
}

func (s *Server) changed() (index uint64) {
	s.cfg.Store.View(func(v *store.View) { index = v.FilesChanged() })
	return index
}

func (s *Server) write(ctx context.Context, req message.WriteRequest) error {
	switch {
	case !store.ValidFileKey(req.Key):
		return rpc.Errorf(errdefs.ErrInvalidArgument, "key %.100q: %v", req.Key, store.ErrFileKey)
	case len(req.Value) > message.MaxValue:
		return rpc.Errorf(errdefs.ErrInvalidArgument, "%s has %d bytes; the limit is %d", req.Key, len(req.Value), message.MaxValue)
	}
	err := s.admit(ctx, 1)
	if err == nil {
		err = s.bytes.Wait(ctx, rpc.Peer(ctx).NodeID, writeCost+len(req.Value))
	}
	if err != nil {
		return err
	}
	if req.Delete {
		return s.remove(ctx, req.Key)
	}
	return store.Transact(ctx, s.cfg.Store, s.cfg.Proposer, func(tx *store.Tx) error {
		files, size := tx.FileUsage()
		old, exists := tx.File(req.Key)
		if exists {
			files, size = files-1, size-int64(old.Size())
		}
		if files >= maxFiles || size+int64(len(req.Value)) > maxBytes {
			return rpc.Errorf(errdefs.ErrResourceExhausted, "the certificate storage is full: it takes %d files with %d MiB", maxFiles, maxBytes>>20)
		}
		return tx.PutFile(req.Key, req.Value)
	})
}

// maxRemoved is the number of files that are removed in one transaction.
const maxRemoved = 5000

// remove removes a file, or all files below a directory.
func (s *Server) remove(ctx context.Context, key string) error {
	isFile := false
	err := store.Transact(ctx, s.cfg.Store, s.cfg.Proposer, func(tx *store.Tx) error {
		_, isFile = tx.File(key)
		tx.RemoveFile(key)
		return nil
	})
	if err == nil && !isFile {
		err = s.removeDirectory(ctx, key)
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", key, err)
	}
	return nil
}

func (s *Server) removeDirectory(ctx context.Context, key string) error {
	if err := s.calls.Wait(ctx, rpc.Peer(ctx).NodeID, allFilesCost); err != nil {
		return err
	}
	for more := true; more; {
		err := store.Transact(ctx, s.cfg.Store, s.cfg.Proposer, func(tx *store.Tx) error {
			more = false
			for _, f := range tx.Files() {
				if !strings.HasPrefix(f.Key, key+"/") {
					continue
				}
				if more = tx.Len() >= maxRemoved; more {
					break
				}
				tx.RemoveFile(f.Key)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitIndex waits until the store has reached the raft index.
func (s *Server) awaitIndex(ctx context.Context, index uint64, timeout time.Duration) error {
	reached := false
	if s.cfg.Store.View(func(v *store.View) { reached = v.Index() >= index }); reached {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.cfg.Store.Await(ctx, func(v *store.View) bool { return v.Index() >= index })
}
