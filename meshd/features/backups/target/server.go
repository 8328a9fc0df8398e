package target

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// ErrNoTarget is the error while the cluster has no target.
var ErrNoTarget = rpc.Errorf(errdefs.ErrFailedPrecondition, `the swarm has no target for backups of volumes: set one with "meshctl volume target set"`)

var errTargetChanged = rpc.Errorf(errdefs.ErrConflict, "the backup target has changed meanwhile")

// maxError limits the length of a stored error in characters.
const maxError = 1 << 10

// Config holds the dependencies of a Server. All fields must be set.
type Config struct {
	NodeID   string
	Store    *store.Store
	Proposer store.Proposer
	// Confirm returns nil if this manager was the leader of a quorum at some moment during the call.
	Confirm func(context.Context) error
	// Call sends a request to another manager.
	Call   func(ctx context.Context, addr, path string, in, out any) error
	Restic restic.Program
	Log    *slog.Logger
}

// Server is one manager's access to the target. On the leader, it also serves the repositories to nodes.
type Server struct {
	cfg Config
	// writing counts the bytes of the uploads that are being stored.
	writing atomic.Int64
	// large limits the bytes of the uploads that exceed grantMemory.
	large *semaphore.Weighted
	// repaired has the time of the last check whose findings are repaired, by path.
	repaired sync.Map

	mu     sync.Mutex
	grants map[string]*Grant // by token
	// lists caches the entries of each list by their file names. Entries never change.
	lists map[string]map[string]entry

	stretching sync.Mutex
	// secret caches the key for the ID and the password in secretOf. The next key has the same cost.
	secret   passwordKey
	secretOf [2]string
}

// New returns a Server.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, secret: passwordKey{cost: chosenCost}, large: semaphore.NewWeighted(maxFile), grants: map[string]*Grant{}, lists: map[string]map[string]entry{}}
}

// target is an open target.
type target struct {
	store.BackupTarget
	files filestore.Store
	// writer identifies this cluster. It changes with a restore, because the original may still be running.
	writer string
	// cluster is its ID, with which writer begins.
	cluster string
}

// current returns the target of the cluster without touching it.
func (s *Server) current() (t target, err error) {
	err = ErrNoTarget
	s.cfg.Store.View(func(view *store.View) {
		if c := view.Cluster(); c != nil && c.BackupTarget != nil {
			t, err = newTarget(*c.BackupTarget), nil
			if t.cluster, t.writer = c.ID, c.ID; !c.Restored.IsZero() {
				t.writer += fmt.Sprint("-", c.Restored.UnixMicro())
			}
		}
	})
	return t, err
}

func newTarget(t store.BackupTarget) target {
	return target{BackupTarget: t, files: filestore.Open(t.Folder, t.S3)}
}

// place returns where the files are. A copy of a target has the same ID, but another place.
func (t target) place() string {
	if t.S3 != nil {
		return strings.TrimSuffix(t.S3.Endpoint, "/") + path.Join("/", t.S3.Bucket, t.S3.Folder)
	}
	return path.Clean(t.Folder)
}

// open returns the target of the cluster, if this manager reaches it.
func (s *Server) open(ctx context.Context) (target, error) {
	t, err := s.current()
	if err != nil {
		return t, err
	}
	return t, t.verify(ctx)
}

// keyOf returns the key of a target's password, from which those of all repositories are derived.
func (s *Server) keyOf(t target) passwordKey {
	s.stretching.Lock()
	defer s.stretching.Unlock()
	if of := [2]string{t.ID, t.Password}; of != s.secretOf {
		s.secret, s.secretOf = stretch(t.Password, t.ID, s.secret.cost), of
	}
	return s.secret
}

// transact changes the store, unless the cluster has another target by now.
func (s *Server) transact(ctx context.Context, t target, change func(*store.Tx) error) error {
	return store.Transact(ctx, s.cfg.Store, s.cfg.Proposer, func(tx *store.Tx) error {
		if targetID(tx.View) != t.ID {
			return errTargetChanged
		}
		return change(tx)
	})
}

// targetID returns the ID of the cluster's target, or "" if there is none.
func targetID(view *store.View) string {
	if c := view.Cluster(); c != nil && c.BackupTarget != nil {
		return c.BackupTarget.ID
	}
	return ""
}

// update changes the summary of a repository, if there is one.
func (s *Server) update(ctx context.Context, t target, path string, change func(*store.Repository)) error {
	return s.transact(ctx, t, func(tx *store.Tx) error {
		if old := tx.Repository(path); old != nil {
			next := *old
			change(&next)
			tx.Update(&next)
		}
		return nil
	})
}

// summary returns the summary of a repository, which is zero if there is none.
func (s *Server) summary(path string) (r store.Repository) {
	s.cfg.Store.View(func(view *store.View) {
		if found := view.Repository(path); found != nil {
			r = *found
		}
	})
	return r
}

// attempt returns the record of an attempt that has just ended.
func attempt(err error) store.Attempt {
	a := store.Attempt{At: time.Now().UTC()}
	if err != nil {
		a.Error = strings.ToValidUTF8(fmt.Sprintf("%.*s", maxError, err), "")
	}
	return a
}
