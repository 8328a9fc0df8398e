package runner

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// If Prepare creates no container, the agent does not call Remove. So the secrets must be gone
// when Prepare returns, even if the agent will try again.
func TestFailedPrepareLeavesNoFiles(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: only root can give the files of secrets an owner")
	}
	for name, tt := range map[string]struct {
		// fail maps the end of a request's path to the engine's error.
		fail  map[string]engineFailure
		setup func(t *testing.T, r *Runner, task *agent.Task)
		class func(error) bool
		want  string
	}{
		"write fails halfway": {
			want: "is a directory",
			setup: func(t *testing.T, r *Runner, _ *agent.Task) {
				if err := os.MkdirAll(filepath.Join(r.cfg.MemoryDir, "t1", "1"), 0o700); err != nil {
					t.Fatal(err)
				}
			},
		},
		"no network": {
			want: "engine is broken",
			fail: map[string]engineFailure{"/networks": {http.StatusInternalServerError, "engine is broken"}},
			setup: func(_ *testing.T, _ *Runner, task *agent.Task) {
				task.Task.Spec.Networks = nil
				task.Local = []protocol.Network{{ID: "n1", Name: "n1", Local: &swarm.NetworkSpec{}}}
			},
		},
		"pull refused": {
			fail: map[string]engineFailure{
				"/containers/create": {http.StatusNotFound, "No such image"},
				"/images/" + testTask("t1").Task.Spec.ContainerSpec.Image + "/json": {http.StatusNotFound, "No such image"},
				"/images/create": {http.StatusInternalServerError, "toomanyrequests: sorry"},
			},
			class: func(err error) bool { return errors.Is(err, agent.ErrImage) },
		},
		"local image without its volume plugin": {
			fail: map[string]engineFailure{
				"/containers/create": {http.StatusNotFound, "plugin absent not found"},
				"/images/create":     {http.StatusNotFound, "manifest unknown"},
			},
			want: "plugin absent not found",
		},
		"engine unavailable": {
			fail:  map[string]engineFailure{"/containers/create": {http.StatusServiceUnavailable, "sorry"}},
			class: errdefs.IsUnavailable,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFailingEngine(t, tt.fail)
			task := testTask("t1")
			for _, target := range []string{"a", "b"} {
				give(&task, secretKey(target), "sesame")
			}
			if tt.setup != nil {
				tt.setup(t, r, &task)
			}
			if err := os.WriteFile(r.hostsLink("t1"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			id, err := r.Prepare(t.Context(), task)
			if id != "" || err == nil || tt.class != nil && !tt.class(err) {
				t.Fatalf("container %q, error %v", id, err)
			}
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("error %q, want %q", err, tt.want)
			}
			for _, dir := range []string{r.cfg.MemoryDir, r.cfg.TaskDir} {
				if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
					t.Errorf("left in %s: %v %v", dir, left, err)
				}
			}
		})
	}
}

type engineFailure struct {
	status  int
	message string
}

// newFailingEngine returns a runner whose engine returns errors for some paths and an empty list
// for all others.
func newFailingEngine(t *testing.T, fail map[string]engineFailure) *Runner {
	t.Helper()
	memory, err := os.MkdirTemp("/dev/shm", "runner") // on another file system, the runner would mount a tmpfs
	if err != nil {
		t.Skip("SKIPPED: no directory in memory: ", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(memory) })
	dir := t.TempDir()
	socket := filepath.Join(dir, "d.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.51")
		w.Header().Set("Content-Type", "application/json")
		for path, f := range fail {
			if strings.HasSuffix(r.URL.Path, path) {
				w.WriteHeader(f.status)
				_, _ = io.WriteString(w, `{"message":"`+f.message+`"}`)
				return
			}
		}
		for path, body := range map[string]string{"/info": "{}", "/create": `{"Id":"c1"}`, "/c1/json": `{"MountLabel":"` + testMountLabel + `"}`} {
			if strings.HasSuffix(r.URL.Path, path) {
				_, _ = io.WriteString(w, body)
				return
			}
		}
		if strings.Contains(r.URL.Path, "/images/") && !strings.HasSuffix(r.URL.Path, "/images/json") {
			_, _ = io.WriteString(w, "{}")
			return
		}
		_, _ = io.WriteString(w, "[]")
	})}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	r, err := New(Config{Socket: socket, TaskDir: filepath.Join(dir, "tasks"), MemoryDir: memory})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	if err := os.Mkdir(r.cfg.TaskDir, 0o700); err != nil {
		t.Fatal(err)
	}
	return r
}
