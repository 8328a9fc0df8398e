package runner

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/test/eventually"
)

// The engine is replaced by a newer one that no longer supports the old API version, and then
// by the old one again.
func TestEngineVersionChange(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "d.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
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
	s := &http.Server{Handler: http.HandlerFunc(handler)}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	first := "1.41"
	apiVersion.Store(&first)
	r, err := New(Config{Socket: socket, TaskDir: filepath.Join(t.TempDir(), "tasks")})
	if err != nil {
		t.Fatal(err)
	}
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
			return err == nil && r.engine().version == version && streamVersion.Load() == version
		})
	}
}
