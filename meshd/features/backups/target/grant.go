package target

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// Path is where a manager serves the repositories to other nodes.
const Path = "/vault/"

// holderPrefix is the beginning of the host name in meshd's locks.
const holderPrefix = "meshd-"

// Access is what a grant allows.
type Access int

// The kinds of access. Only the leader itself checks, prunes and repairs.
const (
	// Read changes nothing in the target, so it also works if that is full or read-only.
	Read Access = iota
	// Append reads and adds data.
	Append
	checking
	pruning
	repairing
)

// exclusive reports whether the access takes data out of the index, on which all others rely.
func (a Access) exclusive() bool { return a == pruning || a == repairing }

// errBusy means that an exclusive grant has to wait for other work.
var errBusy = errors.New("the repository is in use")

// Grant is one node's access to one repository.
type Grant struct {
	// URL is the base of restic's REST protocol, for package bulk. Password works only there.
	URL, Password string

	repository
	server      *Server
	node, token string
	access      Access
	lock        lock
	// mended is set if the repository was damaged, and has been repaired for this grant.
	mended bool
	// configFile and keyFile are served from memory.
	configFile, keyFile []byte
	// memory limits the bytes of the requests in progress.
	memory *semaphore.Weighted

	// end ends the grant. cause returns why it has ended, or nil. onEnd is context.AfterFunc for that.
	end      context.CancelCauseFunc
	cause    func() error
	onEnd    func(func()) (stop func() bool)
	renewing sync.WaitGroup
	closing  sync.Once
	closed   chan struct{}

	mu        sync.Mutex
	snapshots map[string][]byte // by ID; served from memory
	uploads   int
	failure   error
}

// Grant lets a node use a repository until Close is called or ctx ends. Append creates or repairs the repository, and waits while it is
// pruned. Read interrupts a pruning or a repair. Only the leader gives grants.
func (s *Server) Grant(ctx context.Context, path, node string, access Access) (*Grant, error) {
	if !validPath(path) {
		return nil, fmt.Errorf("%.100q is not the path of a repository", path)
	}
	t, err := s.open(ctx)
	var mended bool
	if err == nil && access == Append {
		mended, err = s.mend(ctx, path)
	}
	if err != nil {
		return nil, err
	}
	ctx, end := context.WithCancelCause(ctx)
	g := &Grant{
		Password: rand.Text(), repository: repository{t, path, s.keyOf(t).derive("repository " + path)},
		server: s, node: node, token: rand.Text(), access: access, memory: semaphore.NewWeighted(grantMemory),
		end: end, cause: func() error { return context.Cause(ctx) }, onEnd: func(f func()) func() bool { return context.AfterFunc(ctx, f) },
		closed: make(chan struct{}), snapshots: map[string][]byte{}, mended: mended,
	}
	g.URL = "http://" + s.cfg.NodeID + Path + g.token + "/"
	g.keyFile = stretch(g.Password, g.token, randomCost).file(g.master)
	g.lock = lock{repository: g.repository, holder: holder{Exclusive: access.exclusive(), Hostname: holderPrefix + g.token, Username: t.writer}}
	if err := g.begin(ctx); err != nil {
		g.Close()
		return nil, fmt.Errorf("open the repository %s: %w", path, err)
	}
	return g, nil
}

func (g *Grant) begin(ctx context.Context) (err error) {
	s := g.server
	if err := s.admit(ctx, g); err != nil {
		return err
	}
	if err := s.cfg.Confirm(ctx); err != nil {
		return err
	}
	if g.access == Append || g.access == repairing {
		g.configFile, err = g.ensure(ctx, s.keyOf(g.target))
	} else {
		g.configFile, err = g.config(ctx)
	}
	if err != nil || g.access == Read {
		return err
	}
	if err := g.lock.acquire(ctx, func(h holder) bool { return s.grant(strings.TrimPrefix(h.Hostname, holderPrefix)) != nil }); err != nil {
		return err
	}
	g.renewing.Go(func() { g.end(g.lock.keep(ctx)) })
	return nil
}

// admit registers a grant, and waits until no exclusive one is in its way.
func (s *Server) admit(ctx context.Context, g *Grant) error {
	var rival *Grant
	s.mu.Lock()
	for _, other := range s.grants {
		if other.path == g.path && (g.access.exclusive() || other.access.exclusive()) {
			rival = other
		}
	}
	if rival == nil || !g.access.exclusive() {
		s.grants[g.token] = g
	}
	s.mu.Unlock()
	switch {
	case rival == nil:
		return nil
	case g.access.exclusive():
		return errBusy
	case g.access == Read:
		rival.end(errBusy)
	}
	select {
	case <-rival.closed:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Server) grant(token string) *Grant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.grants[token]
}

// ServeHTTP serves the requests of nodes below Path.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, file, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, Path), "/")
	g := s.grant(token)
	if g == nil || g.node == "" || g.node != bulk.Caller(r) {
		http.Error(w, "no such grant", http.StatusForbidden)
		return
	}
	g.serve(w, r, file)
}

// Close ends the access, and drops the snapshots that were not accepted.
func (g *Grant) Close() {
	g.closing.Do(func() {
		g.end(nil)
		g.renewing.Wait()
		g.lock.release()
		g.server.mu.Lock()
		defer g.server.mu.Unlock()
		delete(g.server.grants, g.token)
		close(g.closed)
	})
}

// Err returns the last failure of the target, or nil if there was none. The node learns only a status code.
func (g *Grant) Err() error {
	if err := g.cause(); errors.Is(err, errLockLost) {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failure
}

// confirm returns nil if the grant may still decide what the repository holds.
func (g *Grant) confirm(ctx context.Context) error {
	if err := g.lock.held(ctx); err != nil {
		return err
	}
	if err := g.server.cfg.Confirm(ctx); err != nil {
		return err
	}
	return g.cause()
}

// Accept makes a snapshot of the node a backup, and updates the summary of the repository.
func (g *Grant) Accept(ctx context.Context, b Backup) error {
	b.Repository = g.path
	snapshot := g.snapshot(b.ID)
	if _, ok := g.master.open(snapshot); !ok || g.access != Append {
		return fmt.Errorf("the node has not sent the snapshot %.64q", b.ID)
	}
	if now, _ := g.server.current(); now.place() != g.place() {
		return errTargetChanged
	}
	if !g.mended && g.server.summary(g.path).Damaged {
		return errors.New("a check has meanwhile found bad data, which this backup may share; the next backup repairs that")
	}
	entries, err := g.server.entries(ctx, g.target, g.path)
	if err == nil {
		err = g.files.Put(ctx, g.name("snapshots", b.ID), snapshot)
	}
	if err != nil {
		return err
	}
	if err := g.confirm(ctx); err != nil { // without the lock, a part of its data may have been pruned
		if !listed(entries, b.ID) {
			_ = g.cleanUp(ctx, g.name("snapshots", b.ID)) // it is in no list
		}
		return err
	}
	if err := g.addEntry(ctx, entries, b); err != nil {
		return err
	}
	return g.server.summarize(ctx, g.target, g.path)
}

func (g *Grant) snapshot(id string) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.snapshots[id]
}
