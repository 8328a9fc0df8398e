package credentials

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func TestSettings(t *testing.T) {
	for settings, valid := range map[string]bool{
		"r.test=pass docker.io=/opt/helper localhost:5000=docker-credential-gcr": true,

		"pass": false, "=pass": false, "r.test=": false, "https://r.test=pass": false, "r.test/team=pass": false, "team=pass": false,
		"*.test=pass": false, "r.test=../pass": false, "r.test=a,s.test=b": false, "r.test=a R.test=b": false,
	} {
		if _, err := New(strings.Fields(settings)); (err == nil) != valid {
			t.Errorf("%s: got %v, want valid: %v", settings, err, valid)
		}
	}
}

// getWith calls Get with a script as the helper of r.test and docker.io.
func getWith(t *testing.T, script, image string) (string, error) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("HOME", "")
	if err := os.WriteFile(filepath.Join(dir, "docker-credential-test"), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	h, _ := New([]string{"r.test=test", "docker.io=test"})
	return h.Get(t.Context(), image)
}

func TestResults(t *testing.T) {
	for _, c := range []struct {
		image, user string
		want        registry.AuthConfig
	}{
		{"r.test/app:1", "u", registry.AuthConfig{ServerAddress: "r.test", Username: "u", Password: "get r.test"}},
		{"app", "<token>", registry.AuthConfig{ServerAddress: dockerHub, IdentityToken: "get " + dockerHub}},
		{image: "r.test:5000/app"},
		{image: "other.test/r.test/app"},
	} {
		auth, err := getWith(t, `: ${HOME:?}; printf '{"Username":"`+c.user+`","Secret":"%s"}' "$1 $(cat)"`, c.image)
		if got, _ := authconfig.Decode(auth); err != nil || *got != c.want {
			t.Errorf("%s: got %+v, %v; want %+v", c.image, got, err, c.want)
		}
	}
}

func TestFailures(t *testing.T) {
	for script, want := range map[string]string{
		`echo not logged in; exit 1`:                   "not logged in",
		`printf 'hunter2\n\033[2Jno role' >&2; exit 1`: "no role",
		`echo '{"Secret":"hunter2"}'; exit 3`:          "exit status 3",
		`echo hunter2`:                                 "no credentials",
		`echo '{}'`:                                    "no credentials",
	} {
		auth, err := getWith(t, script, "app")
		if text := fmt.Sprint(err); auth != "" || !strings.Contains(text, want) || strings.Contains(text, "hunter2") || strings.Contains(text, "\x1b") {
			t.Errorf("%s: got %q, %q; want the error %q", script, auth, text, want)
		}
	}
}

func TestOneRunForABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := New([]string{"docker.io=test"})
		runs := 0
		h.run = func(string, string) (string, error) {
			runs++
			time.Sleep(5 * time.Second)
			return fmt.Sprint(runs), nil
		}
		var callers sync.WaitGroup
		for second, want := range "1111111122" {
			callers.Go(func() {
				time.Sleep(time.Duration(second) * time.Second)
				if got, _ := h.Get(t.Context(), "app"); got != string(want) {
					t.Errorf("after %d s: got the result of run %s, want %c", second, got, want)
				}
			})
		}
		callers.Wait()
	})
}

func TestOnlyNodesWithATaskGetCredentials(t *testing.T) {
	s, p := storetest.New()
	service := &store.Service{}
	service.ID, service.Spec.Name = "s", "web"
	storetest.Create(t, s, p, service, &store.Spec{ServiceID: "s", Number: 1, Template: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "app"}}})
	for node, states := range map[string][2]swarm.TaskState{
		"pulling": {"preparing", "ready"}, "unplaced": {"pending", "running"}, "ended": {"failed", "running"}, "drained": {"running", "shutdown"},
	} {
		task := &store.Task{SpecVersion: 1}
		task.ID, task.ServiceID, task.NodeID, task.Status.State, task.DesiredState = store.NewID(), "s", node, states[0], states[1]
		storetest.Create(t, s, p, task)
	}
	h, _ := New([]string{"docker.io=test"})
	h.run = func(string, string) (string, error) { return "token", nil }
	for _, node := range []string{"pulling", "unplaced", "ended", "drained", "idle"} {
		for _, image := range []string{"app", "other"} {
			w, ctx := httptest.NewRecorder(), rpc.WithPeer(t.Context(), certs.Identity{NodeID: node})
			h.Handler(s)(w, httptest.NewRequestWithContext(ctx, http.MethodPost, Path, strings.NewReader(`{"Image":"`+image+`"}`)))
			if want := node == "pulling" && image == "app"; strings.Contains(w.Body.String(), "token") != want {
				t.Errorf("%s asks for %s: got %s, want credentials: %v", node, image, w.Body, want)
			}
		}
	}
}

func TestAskFailsOnlyIfAnotherAttemptMayHelp(t *testing.T) {
	for cause, want := range map[error]bool{errdefs.ErrUnavailable: true, errdefs.ErrNotImplemented: false, errdefs.ErrPermissionDenied: false} {
		if _, err := Ask(t.Context(), func(context.Context, string, any, any) error { return cause }, "app"); (err != nil) != want {
			t.Errorf("%v: got %v, want an error: %v", cause, err, want)
		}
	}
}

func FuzzEncode(f *testing.F) {
	f.Add([]byte(`{"Username":"<token>","Secret":"s"}`))
	f.Add([]byte(`{"ServerURL":"other.test","Username":"u","Secret":"s"}`))
	f.Fuzz(func(t *testing.T, out []byte) {
		if auth, err := encode(out, "r.test"); err == nil {
			if got, err := authconfig.Decode(auth); err != nil || got.ServerAddress != "r.test" || got.Password+got.IdentityToken == "" {
				t.Errorf("got %+v, %v; want a secret for r.test", got, err)
			}
		}
	})
}
