package disk_test

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// rig is a leader with the nodes a and b.
type rig struct {
	disk.Client
	t    *testing.T
	ctx  context.Context
	a, b *machine
}

type machine struct {
	*disktest.Machine
	t         *testing.T
	node      atomic.Pointer[disk.Node]
	protected atomic.Int32
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, ctx: t.Context(), a: &machine{Machine: disktest.New(t), t: t}, b: &machine{Machine: disktest.New(t), t: t}}
	r.Nodes = disktest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { r.nodeOf(req).ServeHTTP(w, req) }))
	for id, m := range map[string]*machine{"a": r.a, "b": r.b} {
		m.Config.Peers = r.peersOf(id)
		m.Config.Protect = func(context.Context, []string) (func(), error) {
			m.protected.Add(1)
			return func() { m.protected.Add(-1) }, nil
		}
		m.restart()
	}
	return r
}

func (r *rig) nodeOf(req *http.Request) *disk.Node {
	return map[string]*machine{"a": r.a, "b": r.b}[req.Host].node.Load()
}

func (r *rig) peersOf(caller string) http.RoundTripper {
	return disktest.Serve(r.t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.nodeOf(req).ServePeer(w, req.WithContext(bulk.WithCaller(req.Context(), caller)))
	}))
}

func operation(id, from, to string, volumes ...string) *store.VolumeOp {
	op := &store.VolumeOp{ID: id, From: from, To: to, Volumes: volumes}
	op.CreatedAt = time.Now()
	return op
}

// deliver runs the last pass and the install.
func (r *rig) deliver(op *store.VolumeOp) []store.KeptVolume {
	r.t.Helper()
	_, err := r.Copy(r.ctx, op, disk.Pass{Last: true}, nil)
	must(r.t, err)
	kept, err := r.Install(r.ctx, op, nil, nil)
	must(r.t, err)
	return kept
}

func (r *rig) setAside(op *store.VolumeOp) disk.Aside {
	r.t.Helper()
	aside, err := r.SetAside(r.ctx, op, op.From)
	must(r.t, err)
	return aside
}

// restart replaces the node by one that has only its files.
func (m *machine) restart() {
	m.Node = disk.New(m.Config)
	m.node.Store(m.Node)
}

// run runs the node's loop until stop is called.
func (m *machine) run() (stop func()) { return m.Node.Start(m.t.Context()) }

func write(dir, text string) error {
	return os.WriteFile(filepath.Join(dir, "file"), []byte(text), 0o600)
}

func read(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, "file"))
	return string(text)
}

func (m *machine) write(name, text string) {
	m.Engine.CreateVolume(m.t.Context(), name, storage.VolumeSpec{Labels: map[string]string{"team": "shop"}})
	must(m.t, write(m.Engine.Dir(name), text))
}

func (m *machine) fill(op, name, text string) {
	m.t.Helper()
	must(m.t, m.Node.Fill(m.t.Context(), op, name, disk.Size{}, func(_ context.Context, v disk.Volume) error { return write(v.Dir, text) }))
}

func (m *machine) has(name, want string) {
	m.t.Helper()
	if got := read(m.Engine.Dir(name)); got != want {
		m.t.Fatalf("volume %s has %q, want %q", name, got, want)
	}
}

// keeps checks the data of volumes that were set aside.
func (m *machine) keeps(kept []store.KeptVolume, want ...string) {
	m.t.Helper()
	if len(kept) != len(want) {
		m.t.Fatalf("kept %v, want volumes with %q", kept, want)
	}
	for i, k := range kept {
		m.has(k.Name, want[i])
	}
}

func (m *machine) start(name string, expected bool) error {
	return m.Node.Admit(m.t.Context(), []protocol.TaskVolume{{Name: name, Writes: true, Expected: expected}}, true)
}

func (m *machine) staging() []string {
	dirs, _ := filepath.Glob(filepath.Join(m.Engine.Root, "meshd-staging", "*"))
	return dirs
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, what string, err, class error) {
	t.Helper()
	if !errors.Is(err, class) {
		t.Fatalf("%s: got %v, want an error of the class %q", what, err, class)
	}
}

func errorOf[T any](_ T, err error) error { return err }
