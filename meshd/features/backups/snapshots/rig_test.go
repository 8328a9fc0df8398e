package snapshots

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/backups/restic/restictest"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
	"github.com/meshd/meshd/meshd/features/volumes/mirror"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// rig is a node with the real restic, a repository in a folder, and the volumes a and b. Tests play the containers in its hooks.
type rig struct {
	*disktest.Machine
	t      *testing.T
	folder string
	// root is the ID that the root of containers has on the host.
	root atomic.Int32
	// onRun is called when restic starts, and onSnapshot when it has read all files.
	onRun, onSnapshot, onPause, onResume func()
	onStep                               func(string)

	paused           atomic.Bool
	runs, pausedRuns atomic.Int32
	pauses           [][]string
	last             Result
}

type remapped struct {
	*disktest.Engine
	root *atomic.Int32
}

func (e remapped) DataRoot(context.Context) (dir string, uid, gid int, err error) {
	return e.Root, int(e.root.Load()), int(e.root.Load()), nil
}

func newRig(t *testing.T) *rig {
	need.Root(t)
	if t.Name() != "TestVolumesAreFromOneMoment" { // one backup and restore remains for the race detector
		long.SkipShort(t)
	}
	t.Parallel()
	nothing := func() {}
	r := &rig{Machine: disktest.New(t), t: t, folder: t.TempDir(), onRun: nothing, onSnapshot: nothing, onPause: nothing, onResume: nothing, onStep: func(string) {}}
	r.must(os.CopyFS(r.folder, os.DirFS("testdata/repository"))) // it is empty, and its key needs no time for scrypt
	for _, name := range []string{"a", "b"} {
		r.must(r.Engine.CreateVolume(t.Context(), name, storage.VolumeSpec{}))
	}
	r.Config.Engine = remapped{r.Engine, &r.root}
	node := disk.New(r.Config)
	r.Node, r.Client.Nodes = node, disktest.Serve(t, node)
	Register(Node{
		Disk: r.Node, Restic: restictest.Program(t), Cluster: disktest.Serve(t, r), Pause: r.pause, Logger: r.Config.Logger,
		Exec: func(_ context.Context, _, file string) error {
			return os.WriteFile(r.path("a", file), []byte("dump"), 0o600)
		},
	})
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) path(volume, file string) string { return filepath.Join(r.Engine.Dir(volume), file) }
func (r *rig) write(volume, text string)       { os.WriteFile(r.path(volume, "f"), []byte(text), 0o600) }

func (r *rig) pause(ctx context.Context, ids []string, _ time.Duration, f func(context.Context) error) (time.Duration, error) {
	r.pauses = append(r.pauses, ids)
	r.onPause()
	defer r.onResume()
	r.paused.Store(true)
	defer r.paused.Store(false)
	return time.Millisecond, f(ctx)
}

func (r *rig) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	file := filepath.Join(r.folder, req.URL.Path)
	switch {
	case req.Method == http.MethodPost:
		r.observe(filepath.Dir(req.URL.Path))
		data, _ := io.ReadAll(req.Body)
		os.MkdirAll(filepath.Dir(file), 0o700)
		os.WriteFile(file, data, 0o600)
	case req.Method == http.MethodDelete:
		os.Remove(file)
	case strings.HasSuffix(req.URL.Path, "/"):
		names := []string{}
		entries, _ := os.ReadDir(file)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		json.NewEncoder(w).Encode(names)
	default:
		http.ServeFile(w, req, file)
	}
}

func (r *rig) observe(upload string) {
	switch upload {
	case "/locks":
		if r.runs.Add(1); r.paused.Load() {
			r.pausedRuns.Add(1)
		}
		r.onRun()
	case "/snapshots":
		r.onSnapshot()
	}
}

func (r *rig) volume(name string) Volume {
	return Volume{Name: name, Repository: Repository{"http://leader/", "test"}, Snapshot: r.last.Snapshots[name].ID}
}

func (r *rig) backUp(b Backup, names ...string) (err error) {
	b.MaxPause = time.Hour
	for _, name := range names {
		b.Volumes = append(b.Volumes, r.volume(name))
	}
	r.last, err = BackUp(r.t.Context(), r.Client, "node", b, func(p disk.Progress) { r.onStep(p.Step) })
	return err
}

// restore returns the staging copy with the last backup of a volume.
func (r *rig) restore(name string) (string, error) {
	op := rand.Text()
	return filepath.Join(r.Engine.Root, "meshd-staging", op, name, "data"), Restore(r.t.Context(), r.Client, "node", op, r.volume(name), nil)
}

// expect checks the file of write in the last backup.
func (r *rig) expect(name, want string) {
	r.t.Helper()
	dir, err := r.restore(name)
	r.must(err)
	if got, err := os.ReadFile(filepath.Join(dir, "f")); string(got) != want {
		r.t.Errorf("the backup of %s has %q (%v), want %q", name, got, err, want)
	}
}

// settle waits until the files of volume a count as unchanged.
func (r *rig) settle() {
	dir := r.Engine.Dir("a")
	var fs unix.Statfs_t
	if r.must(unix.Statfs(dir, &fs)); fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		r.t.Skip("the time stamps of the temporary directory are not reliable")
	}
	eventually.True(r.t, "the files count as unchanged", func() bool {
		m, err := mirror.Mark(r.t.Context(), dir)
		r.must(err)
		paths, err := m.Changed(r.t.Context(), dir)
		return err == nil && len(paths) == 0
	})
}

// enlarge makes volume a too large for a local copy.
func (r *rig) enlarge() {
	f, err := os.Create(r.path("a", "large"))
	r.must(err)
	defer f.Close()
	r.must(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, smallVolume+1))
}
