package runner

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
	"github.com/meshd/meshd/test/support/need"
)

// If Prepare creates no container, the agent does not call Remove. So the secrets must be gone
// when Prepare returns, even if the agent will try again.
func TestFailedPrepareLeavesNoFiles(t *testing.T) {
	need.Root(t)
	for name, tt := range map[string]struct {
		// fail maps the end of a request's path to the engine's error.
		fail  map[string]engineFailure
		setup func(t *testing.T, r *Runtime, task *agent.Task)
		class func(error) bool
		want  string
	}{
		"write fails halfway": {
			want: "is a directory",
			setup: func(t *testing.T, r *Runtime, _ *agent.Task) {
				if err := os.MkdirAll(filepath.Join(r.files.MemoryDir, "t1", "1"), 0o700); err != nil {
					t.Fatal(err)
				}
			},
		},
		"no network": {
			want: "engine is broken",
			fail: map[string]engineFailure{"/networks": {http.StatusInternalServerError, "engine is broken"}},
			setup: func(_ *testing.T, _ *Runtime, task *agent.Task) {
				task.Task.Spec.Networks = nil
				task.Local = []protocol.Network{{ID: "n1", Name: "n1", Local: &swarm.NetworkSpec{}}}
			},
		},
		"pull refused": {
			fail: map[string]engineFailure{
				"/containers/create": {http.StatusNotFound, "No such image"},
				"/images/" + runnertest.Task("t1").Task.Spec.ContainerSpec.Image + "/json": {http.StatusNotFound, "No such image"},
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
			task := runnertest.Task("t1")
			for _, target := range []string{"a", "b"} {
				runnertest.Give(&task, "secret", target, "sesame")
			}
			if tt.setup != nil {
				tt.setup(t, r, &task)
			}
			if err := os.WriteFile(r.files.HostsLink("t1"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			id, err := r.Prepare(t.Context(), task)
			if id != "" || err == nil || tt.class != nil && !tt.class(err) {
				t.Fatalf("container %q, error %v", id, err)
			}
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("error %q, want %q", err, tt.want)
			}
			for _, dir := range []string{r.files.MemoryDir, r.cfg.TaskDir} {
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
func newFailingEngine(t *testing.T, fail map[string]engineFailure) *Runtime {
	t.Helper()
	memory, err := os.MkdirTemp("/dev/shm", "runner") // on another file system, the runner would mount a tmpfs
	if err != nil {
		t.Skip("no directory in memory: ", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(memory) })
	return onFakeEngine(t, Config{MemoryDir: memory}, func(w http.ResponseWriter, r *http.Request) {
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
	})
}

// onFakeEngine returns a runtime whose engine is a handler.
func onFakeEngine(t *testing.T, cfg Config, handler http.HandlerFunc) *Runtime {
	cfg.Socket, cfg.TaskDir = runnertest.Serve(t, handler), t.TempDir()
	r, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	return r
}

// The engine saves the container again at each request, so newer engines get all networks in the create request. The
// network driver must find the container's hosts file with both old and new engines.
func TestNetworksAtCreate(t *testing.T) {
	for version, connects := range map[string]int{"1.41": 1, "1.44": 0} {
		t.Run(version, func(t *testing.T) {
			var create struct{ NetworkingConfig network.NetworkingConfig }
			var connected []string
			answer := func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Api-Version", version)
				w.Header().Set("Content-Type", "application/json")
				switch path := r.URL.Path; {
				case strings.HasSuffix(path, "/info"):
					_, _ = io.WriteString(w, `{"DockerRootDir":"/data"}`)
				case strings.HasSuffix(path, "/containers/create"):
					if err := json.NewDecoder(r.Body).Decode(&create); err != nil {
						t.Error(err)
					}
					_ = json.NewEncoder(w).Encode(container.CreateResponse{ID: "c1"})
				case strings.HasSuffix(path, "/connect"):
					connected = append(connected, path)
				case r.Method == http.MethodPost:
					_, _ = io.WriteString(w, "{}")
				default:
					_, _ = io.WriteString(w, "[]")
				}
			}
			r := onFakeEngine(t, Config{PreferOffline: true}, answer)
			ingress, ov := runnertest.Network("i", "ingress", 4096, "10.255.0.0/16", true), runnertest.Network("o", "ov", 4097, "10.0.1.0/24", false)
			task := runnertest.MeshTask("t1", map[string]protocol.Network{"10.255.0.9/16": ingress, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
			if id, err := r.Prepare(t.Context(), task); id != "c1" || err != nil {
				t.Fatalf("container %q, %v", id, err)
			}
			if len(connected) != connects || len(create.NetworkingConfig.EndpointsConfig) != 2-connects {
				t.Errorf("created with %v, then connected by %v", create.NetworkingConfig.EndpointsConfig, connected)
			}
			if e := create.NetworkingConfig.EndpointsConfig["ingress"]; e != nil && e.DriverOpts[netopt.Hosts] != r.files.HostsLink("t1") {
				t.Errorf("options of the mesh network: %v", e.DriverOpts)
			}
			if file, err := os.Readlink(r.files.HostsLink("t1")); file != "/data/containers/c1/hosts" || err != nil {
				t.Errorf("hosts file %q, %v", file, err)
			}
			r.files.RemoveStale(nil)
			if left, err := os.ReadDir(r.cfg.TaskDir); len(left) > 0 || err != nil {
				t.Errorf("left %v, %v", left, err)
			}
		})
	}
}

// An early task is rejected if it could not start, and starts otherwise.
func (f *fixture) testEarlyChecks(t *testing.T) {
	for i, tc := range []struct {
		spec swarm.ContainerSpec
		want string
	}{
		{spec: swarm.ContainerSpec{Command: []string{"task"}, Env: []string{"PATH=/none:/"}, User: "7:7"}},
		{spec: swarm.ContainerSpec{Command: []string{"../task"}, Dir: "/new", User: "app"}},
		{spec: swarm.ContainerSpec{Command: []string{"task"}}, want: `exec: "task": executable file not found`},
		{spec: swarm.ContainerSpec{Command: []string{"/tsak"}}, want: `exec: "/tsak": executable file not found`},
		{spec: swarm.ContainerSpec{User: "ap"}, want: "unable to find user ap"},
		{spec: swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/none", Target: "/data"}}}, want: "does not exist"},
	} {
		task := runnertest.Task(fmt.Sprint("early", i))
		tc.spec.Image, tc.spec.Args = runnertest.Image, []string{"serve"}
		task.Early, task.Task.Spec.ContainerSpec = true, &tc.spec
		id, err := f.Prepare(f.ctx, task)
		if err == nil && tc.want == "" {
			_, err = f.Start(f.ctx, id)
		}
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("case %d: error %v, want %q", i, err, tc.want)
		}
		if id != "" {
			_ = f.Remove(f.ctx, id)
		}
	}
}
