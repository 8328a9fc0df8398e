// Package disktest provides a disk.Node on a fake engine, whose volumes are real directories.
package disktest

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
)

// Machine is a node with its engine.
type Machine struct {
	Node   *disk.Node
	Engine *Engine
	// Config is that of Node, and Client reaches it under any ID.
	Config disk.Config
	Client disk.Client
}

// New returns a machine without volumes.
func New(t testing.TB) *Machine {
	t.Helper()
	e := &Engine{Root: t.TempDir(), specs: map[string]storage.VolumeSpec{}, users: map[string][]storage.VolumeUser{}}
	m := &Machine{Engine: e, Config: disk.Config{
		Engine: e, Journal: filepath.Join(t.TempDir(), "journal"), Logger: slog.New(slog.DiscardHandler),
		Protect: func(context.Context, []string) (func(), error) { return func() {}, nil },
	}}
	if err := os.Mkdir(filepath.Join(e.Root, "volumes"), 0o700); err != nil {
		t.Fatal(err)
	}
	m.Node = disk.New(m.Config)
	m.Client.Nodes = Serve(t, m.Node)
	return m
}

// Serve returns a transport that sends the requests for all hosts to a handler.
func Serve(t testing.TB, h http.Handler) http.RoundTripper {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return transport{s}
}

type transport struct{ server *httptest.Server }

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host = t.server.Listener.Addr().String()
	return t.server.Client().Transport.RoundTrip(r)
}

// Engine is a fake disk.Engine.
type Engine struct {
	Root string

	mu    sync.Mutex
	specs map[string]storage.VolumeSpec
	users map[string][]storage.VolumeUser
}

// Dir returns the directory of a volume.
func (e *Engine) Dir(name string) string { return filepath.Join(e.Root, "volumes", name, "_data") }

func (e *Engine) exists(name string) bool {
	_, err := os.Stat(filepath.Dir(e.Dir(name)))
	return err == nil
}

// SetUsers replaces the containers that have a volume.
func (e *Engine) SetUsers(name string, users ...storage.VolumeUser) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.users[name] = users
}

// DataRoot implements disk.Engine.
func (e *Engine) DataRoot(context.Context) (dir string, uid, gid int, err error) {
	return e.Root, 0, 0, nil
}

// InspectVolume implements disk.Engine.
func (e *Engine) InspectVolume(_ context.Context, name string) (volume.Volume, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.specs[name]
	if !e.exists(name) {
		return volume.Volume{}, errdefs.ErrNotFound.WithMessage("get " + name + ": no such volume")
	}
	return volume.Volume{Name: name, Driver: "local", Mountpoint: e.Dir(name), Labels: s.Labels, Options: s.Options}, nil
}

// CreateVolume implements disk.Engine.
func (e *Engine) CreateVolume(_ context.Context, name string, spec storage.VolumeSpec) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.exists(name) {
		return nil
	}
	e.specs[name] = spec
	return os.MkdirAll(e.Dir(name), 0o755)
}

// RemoveVolume implements disk.Engine.
func (e *Engine) RemoveVolume(_ context.Context, name string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if slices.ContainsFunc(e.users[name], func(u storage.VolumeUser) bool { return u.Running || u.TaskID == "" }) {
		return errdefs.ErrConflict.WithMessage("remove " + name + ": volume is in use")
	}
	delete(e.specs, name)
	delete(e.users, name)
	return os.RemoveAll(filepath.Dir(e.Dir(name)))
}

// VolumeUsers implements disk.Engine.
func (e *Engine) VolumeUsers(_ context.Context, name, _ string) ([]storage.VolumeUser, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.users[name]), nil
}
