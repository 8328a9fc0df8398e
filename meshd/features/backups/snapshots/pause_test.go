package snapshots

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// TestMain also plays the process that pauses, and a meshd that never ends its pause.
func TestMain(m *testing.M) {
	switch args := append(os.Args, ""); args[1] {
	case Command:
		if err := Serve(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case "meshd":
		limit, _ := time.ParseDuration(args[4])
		NewPauser(args[2], args[3]).While(context.Background(), []string{"a"}, limit, func(context.Context) error {
			syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			select {}
		})
	default:
		m.Run()
	}
}

// engine has running containers with all IDs.
type engine struct {
	// last is the last action for each container.
	last sync.Map
}

func (e *engine) had(id, action string) bool {
	last, _ := e.last.Load(id)
	return last == action
}

func newEngine(t *testing.T) (*engine, *Pauser) {
	e, mux := &engine{}, http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.44") })
	mux.HandleFunc("GET /{v}/containers/{id}/json", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"State": {"Running": true, "Paused": %t}}`, e.had(r.PathValue("id"), "pause"))
	})
	mux.HandleFunc("POST /{v}/containers/{id}/{action}", func(w http.ResponseWriter, r *http.Request) {
		if id := r.PathValue("id"); id == "broken" {
			http.Error(w, "no freezer", http.StatusInternalServerError)
		} else {
			e.last.Store(id, r.PathValue("action"))
		}
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return e, NewPauser("tcp://"+s.Listener.Addr().String(), t.TempDir())
}

func TestLeavesPausesOfOthers(t *testing.T) {
	e, p := newEngine(t)
	e.last.Store("b", "pause")
	var during bool
	_, err := p.While(t.Context(), []string{"a", "b"}, time.Minute, func(context.Context) error { during = e.had("a", "pause"); return nil })
	if err != nil || !during || !e.had("a", "unpause") || !e.had("b", "pause") {
		t.Errorf("error %v, a paused %t and resumed %t, b still paused %t", err, during, e.had("a", "unpause"), e.had("b", "pause"))
	}
}

func TestFailures(t *testing.T) {
	for second, want := range map[string]string{"broken": "no freezer", "b": "too early"} {
		e, p := newEngine(t)
		_, err := p.While(t.Context(), []string{"a", second}, time.Minute, func(context.Context) error { e.last.Delete("b"); return nil })
		if err == nil || !strings.Contains(err.Error(), want) || !e.had("a", "unpause") {
			t.Errorf("want %q and a resumed container, got %v", want, err)
		}
	}
}

func TestTooLong(t *testing.T) {
	e, p := newEngine(t)
	_, err := p.While(t.Context(), []string{"a"}, 200*time.Millisecond, func(context.Context) error {
		eventually.True(t, "the container continues", func() bool { return e.had("a", "unpause") })
		return nil
	})
	if !errors.Is(err, ErrTooLong) {
		t.Errorf("got %v", err)
	}
}

func TestResumesWithoutMeshd(t *testing.T) {
	for fault, limit := range map[string]string{"killed": "1h", "hanging": "2s"} {
		e, p := newEngine(t)
		meshd := exec.Command("/proc/self/exe", "meshd", p.socket, p.dir, limit)
		if err := meshd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { meshd.Process.Kill(); meshd.Wait() })
		if fault == "killed" {
			eventually.True(t, "the container is paused", func() bool { return e.had("a", "pause") })
			meshd.Process.Kill()
		}
		eventually.True(t, "the container continues while meshd is "+fault, func() bool { return e.had("a", "unpause") })
	}
}

func TestRecover(t *testing.T) {
	e, p := newEngine(t)
	e.last.Store("a", "pause")
	os.WriteFile(filepath.Join(p.dir, "a"), nil, 0o600)
	if err := p.Recover(t.Context()); err != nil || !e.had("a", "unpause") {
		t.Errorf("the container was not resumed: %v", err)
	}
}
