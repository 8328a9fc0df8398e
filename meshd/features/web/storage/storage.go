// Package storage keeps certificates, their keys, ACME accounts, challenges and locks in the cluster's own store. It implements
// certmagic.Storage for the proxy of each node.
//
// A Storage has a replica of all files, which the managers keep up to date. Reads therefore take microseconds, and work while
// meshd restarts or the managers are unreachable. Writes go through meshd's unix socket to the managers. See package server for
// their side.
//
//	GOROUTINE  OWNS                       ENDS WITH
//	watch      the copy of the files      Run's context
//	claim      the locks of this process  Run's context
package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

// Storage is the cluster's certificate storage. It is safe for concurrent use.
type Storage struct {
	client  *http.Client
	log     *slog.Logger
	files   *replica
	locks   *locks
	changes chan []string
	// watchErr and lockErr are the last errors of the two loops, or nil.
	watchErr, lockErr atomic.Pointer[error]
}

var (
	_ certmagic.Storage          = (*Storage)(nil)
	_ certmagic.TryLocker        = (*Storage)(nil)
	_ certmagic.LockLeaseRenewer = (*Storage)(nil)
)

// Config configures a Storage.
type Config struct {
	// Socket is the path of the unix socket on which meshd serves the storage (message.Socket).
	Socket string
	// Dial connects to meshd. The default is to connect to Socket.
	Dial   func(context.Context) (net.Conn, error)
	Logger *slog.Logger
}

// New returns a Storage. Its methods wait until Run is called.
func New(cfg Config) *Storage {
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", cfg.Socket)
		}
	}
	return &Storage{client: newClient(cfg.Dial), log: cfg.Logger, files: newReplica(), locks: newLocks(), changes: make(chan []string, 1)}
}

// Run keeps the copy of the files up to date and renews the locks, until ctx ends. Then it releases all locks.
func (s *Storage) Run(ctx context.Context) {
	var all sync.WaitGroup
	all.Go(func() { s.watch(ctx) })
	all.Go(func() { s.claim(ctx) })
	all.Wait()
}

// Changes returns a channel that delivers the keys that any node has stored or removed since the previous receive. The first
// value lists all files. Only one goroutine may use it.
func (s *Storage) Changes() <-chan []string { return s.changes }

// Err returns the error that currently prevents replication or locking, or nil if there is none.
func (s *Storage) Err() error {
	if err := cmp.Or(s.watchErr.Load(), s.lockErr.Load()); err != nil {
		return *err
	}
	return nil
}

// String returns a description for logs.
func (s *Storage) String() string { return "certificate storage of the swarm" }

const (
	// readTimeout limits how long a read waits for the first listing, and writeTimeout how long a write is retried.
	readTimeout, writeTimeout = 30 * time.Second, time.Minute
	// catchUp limits the wait for a committed change to reach the replica. That usually takes milliseconds.
	catchUp = 5 * time.Second
	// propagationDelay is the usual upper bound on the time for a change to reach all nodes. Managers learn of a commit within 40 ms.
	propagationDelay = 100 * time.Millisecond
	// challenges is the name of certmagic's directories for challenge responses.
	challenges = "challenge_tokens"
)

// ready waits until the replica has received its first listing.
func (s *Storage) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := s.files.await(ctx, 1); err != nil {
		return fmt.Errorf("the swarm's managers have not sent the certificates yet: %w", cmp.Or(s.Err(), err))
	}
	return nil
}

// settle waits until the replica has reached index. On a timeout it only logs a warning, since the change will arrive later.
func (s *Storage) settle(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	if err := s.files.await(ctx, index); err != nil {
		s.log.Warn("a change of the certificate storage is late", "index", index, "error", err)
	}
}

// Store implements certmagic.Storage. All other nodes have the value some milliseconds later.
func (s *Storage) Store(ctx context.Context, key string, value []byte) error {
	err := s.write(ctx, message.WriteRequest{Key: clean(key), Value: value})
	if err == nil && path.Base(path.Dir(key)) == challenges {
		select { // the CA may send the challenge to another node immediately
		case <-time.After(propagationDelay):
		case <-ctx.Done():
		}
	}
	return err
}

// Delete implements certmagic.Storage. It also removes the files below the key.
func (s *Storage) Delete(ctx context.Context, key string) error {
	return s.write(ctx, message.WriteRequest{Key: clean(key), Delete: true})
}

func (s *Storage) write(ctx context.Context, req message.WriteRequest) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	var reply message.WriteReply
	for pause := backoff(); ; {
		err := s.post(ctx, message.PathWrite, req, &reply)
		if err == nil {
			s.settle(ctx, reply.Index)
			return nil
		}
		if !errors.Is(err, errRetry) || !tick.Sleep(ctx, pause.Next()) {
			return fmt.Errorf("store %s in the swarm: %w", req.Key, err)
		}
	}
}

// Load implements certmagic.Storage.
func (s *Storage) Load(ctx context.Context, key string) ([]byte, error) {
	if err := s.ready(ctx); err != nil {
		return nil, err
	}
	f, ok := s.files.load(clean(key))
	if !ok {
		return nil, notExist("load", key)
	}
	return append([]byte{}, f.Value...), nil
}

// Exists implements certmagic.Storage.
func (s *Storage) Exists(ctx context.Context, key string) bool {
	_, err := s.Stat(ctx, key)
	return err == nil
}

// Stat implements certmagic.Storage.
func (s *Storage) Stat(ctx context.Context, key string) (certmagic.KeyInfo, error) {
	if err := s.ready(ctx); err != nil {
		return certmagic.KeyInfo{}, err
	}
	if f, ok := s.files.load(clean(key)); ok {
		return certmagic.KeyInfo{Key: key, Modified: f.Modified, Size: int64(len(f.Value)), IsTerminal: true}, nil
	}
	below := s.files.below(clean(key))
	if len(below) == 0 {
		return certmagic.KeyInfo{}, notExist("stat", key)
	}
	info := certmagic.KeyInfo{Key: key}
	for _, f := range below { // certmagic uses the account whose directory was changed last
		if f.Modified.After(info.Modified) {
			info.Modified = f.Modified
		}
	}
	return info, nil
}

// List implements certmagic.Storage. Like certmagic's own storage it lists directories, too.
func (s *Storage) List(ctx context.Context, prefix string, recursive bool) ([]string, error) {
	if err := s.ready(ctx); err != nil {
		return nil, err
	}
	prefix = clean(prefix)
	below := s.files.below(prefix)
	if _, isFile := s.files.load(prefix); len(below) == 0 && !isFile {
		return nil, notExist("list", prefix)
	}
	return children(prefix, below, recursive), nil
}

// clean returns a key without slashes at its ends, and without empty components.
func clean(key string) string { return path.Clean("/" + key)[1:] }

func notExist(op, key string) error { return &fs.PathError{Op: op, Path: key, Err: fs.ErrNotExist} }
