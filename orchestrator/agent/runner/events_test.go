package runner

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/overlay/attach/netopt"
	"github.com/meshd/meshd/test/support/eventually"
)

// The engine is replaced by a newer one that no longer supports the old API version, and then
// by the old one again.
func TestEngineVersionChange(t *testing.T) {
	var apiVersion atomic.Pointer[string]
	var streamVersion atomic.Value      // of the newest event stream
	restarted := make(chan struct{}, 1) // ends the event streams
	handler := func(w http.ResponseWriter, r *http.Request) {
		version := *apiVersion.Load()
		w.Header().Set("Api-Version", version)
		switch {
		case r.URL.Path == "/_ping":
		case !strings.HasPrefix(r.URL.Path, "/v"+version+"/"):
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, `{"message":"client version %s is too new. Maximum supported API version is %s"}`, r.URL.Path, version)
		case strings.HasSuffix(r.URL.Path, "/events"):
			streamVersion.Store(version)
			_ = http.NewResponseController(w).Flush()
			select {
			case <-restarted:
			case <-r.Context().Done():
			}
		default:
			_, _ = io.WriteString(w, "[]")
		}
	}
	first := "1.41"
	apiVersion.Store(&first)
	r := onFakeEngine(t, Config{}, handler)
	go func() { _ = r.followEvents(t.Context()) }()
	for _, version := range []string{"1.41", "1.51", "1.44"} {
		before := *apiVersion.Load()
		apiVersion.Store(&version)
		if version != before {
			if _, err := r.List(t.Context()); !errdefs.IsUnavailable(err) {
				t.Errorf("after the change to engine %s, the task has a permanent error: %v", version, err)
			}
			restarted <- struct{}{}
		}
		eventually.True(t, "the engine is asked in version "+version, func() bool {
			_, err := r.List(t.Context())
			return err == nil && r.engine.API().ClientVersion() == version && streamVersion.Load() == version
		})
	}
}

func TestLogIsKeptAfterMissedExit(t *testing.T) {
	dir, now := t.TempDir(), time.Now().Format(time.RFC3339Nano)
	r := onFakeEngine(t, Config{LogDir: dir}, func(w http.ResponseWriter, r *http.Request) {
		switch w.Header().Set("Api-Version", "1.47"); strings.TrimPrefix(r.URL.Path, "/v1.47") {
		case "/events":
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case "/containers/json":
			fmt.Fprintf(w, `[{"Id":"c","Names":["/db.1.t"],"Labels":{%q:"t",%q:"t",%q:"s"},"State":"exited"}]`, netopt.Task, engine.LabelTaskID, engine.LabelServiceID)
		case "/containers/c/json":
			fmt.Fprintf(w, `{"Config":{"Tty":true},"State":{"FinishedAt":%q}}`, now)
		case "/containers/c/logs":
			fmt.Fprintln(w, now, "", "panic")
		}
	})
	defer r.Kept.Close()
	go func() { _ = r.followEvents(t.Context()) }()
	eventually.True(t, "the log is kept", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "s", "t.*.zst"))
		return len(files) == 1
	})
}

// Listing all containers is slow in the engine, so starting a task must not trigger it.
func TestIsTaskEvent(t *testing.T) {
	r, err := New(Config{Socket: "/nowhere"})
	if err != nil {
		t.Fatal(err)
	}
	r.setTask("c1", "task1")
	for _, c := range []struct {
		kind       events.Type
		attributes map[string]string
		want       bool
	}{
		{events.ContainerEventType, map[string]string{netopt.Task: "task1"}, true},
		{events.ContainerEventType, map[string]string{"name": "by-hand"}, false},
		{events.NetworkEventType, map[string]string{"container": "c1", "name": "front"}, true},
		{events.NetworkEventType, map[string]string{"container": "c2", "name": "front"}, false},
		{events.NetworkEventType, map[string]string{"name": "front"}, false},
	} {
		m := events.Message{Type: c.kind, Actor: events.Actor{ID: "id", Attributes: c.attributes}}
		if got := r.isTaskEvent(m); got != c.want {
			t.Errorf("%s event with %v: %v", c.kind, c.attributes, got)
		}
	}
}
