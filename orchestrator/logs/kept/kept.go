// Package kept archives the logs of a node's ended tasks in compressed files. It searches these files together with the
// logs of the node's containers.
//
// A [Store] copies a log in the background as soon as the container has exited, because a user may prune the container
// at any time. If the copy is missing or incomplete when meshd starts, or when meshd removes the container, the Store
// copies the log again. A search reads the container or the copy, never both.
//
// Each service has a directory with service.json and the files that file.go describes. There is no other state.
package kept

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/logs"
)

const (
	serviceFile = "service.json"
	// maxLines is how much of the end of a log is copied. The engine reads that in seconds, and may need an hour for all.
	maxLines = 1_000_000
	// removalDelay is how long a removal waits for a copy that is under way. The engine goes on reading files that it has opened.
	removalDelay = 2 * time.Second
	// closeDelay is how long a shutdown waits for the copies of removed containers. It prolongs a restart of meshd.
	closeDelay = 5 * time.Second
	// engineTimeout limits the other waits for the engine.
	engineTimeout = 20 * time.Second
)

// Container is the container of a task.
type Container struct {
	logs.Origin
	ID, ServiceID string
	Running       bool
}

// Engine has the containers of tasks.
type Engine interface {
	// Source takes the ID of a container here. If the log driver cannot be read, the error is errdefs.ErrNotImplemented.
	logs.Source
	// Containers lists those that may have a log.
	Containers(ctx context.Context) ([]Container, error)
	// Ended returns when a container exited, or zero if it never has.
	Ended(ctx context.Context, id string) (time.Time, error)
}

// Store is the kept logs of a node.
type Store struct {
	dir    string
	engine Engine
	log    *slog.Logger
	watch  *clock.Watch
	// room returns the cap for all files, and how many more bytes the disk can spare, which may be negative.
	room     func() (limit, spare int64)
	changed  chan struct{}
	encoders sync.Pool
	// disk is held while files are written or trimmed. mu may be taken under it.
	disk sync.Mutex

	mu       sync.Mutex
	services map[string]noted
	copies   map[string]*copying // by task
	paused   int
}

type noted struct {
	logs.Service
	at time.Time
}

type copying struct {
	Container
	cancel func()
	// opened is closed when the first line has arrived, or none will.
	opened, done chan struct{}
	// complete says that nothing is left to copy, and removed that the container was given up before that.
	complete, removed atomic.Bool
}

// New returns a Store. It creates dir with the first log, and keeps nothing if dir is empty.
func New(dir string, e Engine, log *slog.Logger) *Store {
	s := &Store{dir: dir, engine: e, log: log, changed: make(chan struct{}, 1), services: map[string]noted{}, copies: map[string]*copying{}}
	s.room, s.watch = s.diskRoom, clock.NewWatch()
	return s
}

// Note records the present state of a service. It does not block.
func (s *Store) Note(service logs.Service) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.services[service.ID].Service != service {
		tick.Wake(s.changed)
	}
	s.services[service.ID] = noted{service, time.Now()}
}

// service returns what is known of a service, or else only its ID and this name. It also reports whether that is on the disk.
func (s *Store) service(id, name string) (_ logs.Service, saved bool) {
	stored := logs.Service{ID: id, Name: name}
	err := durable.ReadJSON(filepath.Join(s.dir, id, serviceFile), &stored)
	s.mu.Lock()
	defer s.mu.Unlock()
	now := cmp.Or(s.services[id].Service, stored)
	return now, err == nil && now == stored
}

// Keep begins to copy the log of a container that has exited, unless that was done. Call wait before removing the container.
func (s *Store) Keep(c Container) (wait func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || s.paused > 0 || c.ServiceID == "" || c.Task == "" || strings.ContainsAny(c.ServiceID+c.Task, "/. ") {
		return func(context.Context) {}
	}
	job := s.copies[c.Task]
	if job == nil {
		ctx, cancel := context.WithCancel(context.Background())
		job = &copying{Container: c, cancel: cancel, opened: make(chan struct{}), done: make(chan struct{})}
		s.copies[c.Task] = job
		go s.run(ctx, job)
	}
	return func(ctx context.Context) {
		await(ctx, job.opened, engineTimeout)
		await(ctx, job.done, removalDelay)
		if ctx.Err() == nil && !job.complete.Load() {
			job.removed.Store(true)
			// An empty file sorts first, and makes searches warn unless a final one follows. They also warn of a full disk.
			_ = s.save(c, file{Origin: c.Origin, ended: time.Now().UnixNano()}, nil)
		}
	}
}

// CatchUp copies the logs of containers whose exit was missed, or whose copy was interrupted. It copies one at a time.
func (s *Store) CatchUp(ctx context.Context) {
	containers, _ := s.containers(ctx) // after an error, each log is still copied before its removal
	for _, c := range containers {
		if c.Running || ctx.Err() != nil {
			continue
		}
		s.Keep(c)
		if job := s.underWay()[c.Task]; job != nil {
			await(ctx, job.done, engineTimeout)
		}
	}
}

func await(ctx context.Context, c <-chan struct{}, limit time.Duration) {
	select {
	case <-c:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}

func (s *Store) run(ctx context.Context, job *copying) {
	opened := sync.OnceFunc(func() { close(job.opened) })
	if err := s.copy(ctx, job.Container, opened); err == nil || errdefs.IsNotImplemented(err) || gone(err) {
		job.complete.Store(true)
	} else if ctx.Err() == nil {
		s.log.Warn("cannot keep log", "service", job.Service, "task", job.Task, "error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.copies, job.Task)
	job.cancel()
	opened()
	close(job.done)
}

// gone reports whether the error is about a container that was or is being removed.
func gone(err error) bool { return errdefs.IsNotFound(err) || errdefs.IsConflict(err) }

func (s *Store) copy(ctx context.Context, c Container, opened func()) error {
	ended, err := s.engine.Ended(ctx, c.ID)
	if service, _ := s.service(c.ServiceID, c.Service); err != nil || time.Since(ended) >= lifetime(service) {
		return err
	}
	old, err := listFiles(filepath.Join(s.dir, c.ServiceID), c.Task+".")
	if n := len(old); err != nil || n > 0 && old[n-1].final && old[n-1].ended == ended.UnixNano() {
		return err
	}
	if _, spare := s.room(); spare < minCharge { // this log may have filled the disk, and keeps its room for as long as it is read
		s.disk.Lock()
		err = s.makeRoom(minCharge)
		s.disk.Unlock()
	}
	if err != nil {
		return err
	}
	w := writer{file: file{Origin: c.Origin, ended: ended.UnixNano()}, encoders: &s.encoders, save: func(f file, data []byte) error {
		for ; len(old) > 0; old = old[1:] {
			os.Remove(old[0].path)
		}
		return s.save(c, f, data)
	}}
	err = logs.ReadMatches(ctx, s.engine, c.ID, logs.Options{Stdout: true, Stderr: true, Tail: maxLines}, func(l logs.Line) error {
		opened()
		return w.add(l)
	})
	w.final = err == nil
	return cmp.Or(err, w.flush(true))
}

// makeRoom removes old logs until the disk can spare so many bytes. The caller holds s.disk.
func (s *Store) makeRoom(size int64) error {
	if _, spare := s.room(); spare < size {
		s.trim(size)
		if _, spare = s.room(); spare < size {
			return errors.New("the disk is almost full")
		}
	}
	return nil
}

func (s *Store) save(c Container, f file, data []byte) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	defer tick.Wake(s.changed)
	if err := s.makeRoom(max(int64(len(data)), minCharge)); err != nil {
		return err
	}
	dir := filepath.Join(s.dir, c.ServiceID)
	err := os.MkdirAll(dir, 0o700)
	if service, saved := s.service(c.ServiceID, c.Service); err == nil && !saved {
		err = durable.WriteJSON(filepath.Join(dir, serviceFile), service)
	}
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, f.name()), data, 0o600)
}

// underWay returns the copies that have not ended, by task.
func (s *Store) underWay() map[string]*copying {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.copies)
}

// pause ends all copies, and prevents new ones.
func (s *Store) pause() {
	s.mu.Lock()
	s.paused++
	s.mu.Unlock()
	for _, job := range s.underWay() {
		job.cancel()
		<-job.done
	}
}

// Close ends all copies. Those of removed containers cannot be repeated, and get some time. Remove no containers afterwards.
func (s *Store) Close() {
	deadline := time.Now().Add(closeDelay)
	for _, job := range s.underWay() {
		if job.removed.Load() {
			await(context.Background(), job.done, time.Until(deadline))
		}
	}
	s.pause()
}

// Erase removes all logs, and keeps none while it calls remove. The next cluster of this node must not read them.
func (s *Store) Erase(remove func() error) error {
	s.pause()
	s.disk.Lock()
	err := os.RemoveAll(s.dir)
	s.disk.Unlock()
	err = errors.Join(err, remove())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused--
	return err
}
