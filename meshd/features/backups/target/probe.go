package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// pathProbe asks another manager to try a target.
	pathProbe = "/v1/backup-target/probe"
	// probeTimeout limits that try.
	probeTimeout = time.Minute
)

// probeRequest names a file that the caller has just written.
type probeRequest struct {
	Folder string
	S3     *store.ObjectStore
	ID     string
}

func (p probeRequest) file() string { return "_probe-" + hash([]byte(p.ID)) }

// try reads the caller's file, and writes one of its own.
func (p probeRequest) try(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	files := filestore.Open(p.Folder, p.S3)
	if _, err := filestore.Read(ctx, files, p.file(), maxSmall); errors.Is(err, fs.ErrNotExist) {
		return errors.New("it does not see the same files. All managers need them, so use a network file system or an object store")
	} else if err != nil {
		return err
	}
	p.ID = store.NewID()
	if err := files.Put(ctx, p.file(), []byte(p.ID)); err != nil {
		return err
	}
	return files.Remove(ctx, p.file())
}

// Register adds the route for other managers.
func Register(s *rpc.Server) {
	try := func(ctx context.Context, p probeRequest) (store.Attempt, error) { return attempt(p.try(ctx)), nil }
	s.Handle(pathProbe, rpc.Handler(try), certs.RoleManager)
}

// probe tests a target from all managers, since each may become the leader. A recovery must not depend on a dead manager, or on
// writing to a target that exists, so these cause only warnings.
func (s *Server) probe(ctx context.Context, t target, exists bool) (warnings []string, err error) {
	p := probeRequest{t.Folder, t.S3, store.NewID()}
	if err := t.files.Put(ctx, p.file(), []byte(p.ID)); err != nil && exists {
		return []string{"you can restore from the target, but backups will fail: " + err.Error()}, nil
	} else if err != nil {
		return nil, err
	}
	var nodes []*store.Node
	s.cfg.Store.View(func(view *store.View) { nodes = view.Nodes() })
	warnings, failures := make([]string, len(nodes)), make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, n := range nodes {
		if n.ManagerStatus != nil && n.ID != s.cfg.NodeID {
			calls.Go(func() { warnings[i], failures[i] = s.probeFrom(ctx, n, p) })
		}
	}
	calls.Wait()
	return slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), cmp.Or(append(failures, t.cleanUp(ctx, p.file()))...)
}

func (s *Server) probeFrom(ctx context.Context, n *store.Node, p probeRequest) (warning string, err error) {
	if n.Status.State == swarm.NodeStateDown {
		return fmt.Sprintf("manager %s could not test the target: it is down", n.Hostname()), nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*probeTimeout)
	defer cancel()
	var result store.Attempt
	if err := s.cfg.Call(ctx, n.ManagerStatus.Addr, pathProbe, p, &result); err != nil {
		return fmt.Sprintf("manager %s could not test the target: %v", n.Hostname(), err), nil
	}
	if result.Error != "" {
		return "", fmt.Errorf("manager %s: %s", n.Hostname(), result.Error)
	}
	return "", nil
}
