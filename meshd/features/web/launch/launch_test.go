package launch

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
)

// The tests run this program again as the proxy.
func TestMain(m *testing.M) {
	if len(os.Args) < 4 || os.Args[1] != "--socket" {
		os.Exit(m.Run())
	}
	socket, version := os.Args[2], os.Args[3]
	_ = os.Remove(socket)
	l, err := net.Listen("unix", socket)
	if err != nil {
		os.Exit(1)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(routing.Status{Version: version, PID: os.Getpid()})
	})
	mux.HandleFunc("PUT /state", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusNoContent)
	})
	term, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	mux.HandleFunc("GET /stopping", func(http.ResponseWriter, *http.Request) { <-term.Done() })
	time.AfterFunc(time.Minute, func() { os.Exit(1) }) // the test has ended early
	s := &http.Server{Handler: mux}
	s.SetKeepAlivesEnabled(false) // like the real proxy, because the next request may be for another process
	_ = s.Serve(l)
}

// start returns a Proxy whose Set is called again on every Ready callback, until stop is called.
func start(t *testing.T, dir, version string) (p *Proxy, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	again := make(chan struct{}, 10)
	p = New(Config{Program: "/proc/self/exe", Dir: dir, Args: []string{version}, Version: version, Ready: func() { again <- struct{}{} }, Logger: slog.New(slog.DiscardHandler)})
	asked := routing.State{Services: []routing.Service{{ID: "s1"}}}
	if err := p.Set(asked); err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			select {
			case <-again:
				_ = p.Set(asked)
			case <-ctx.Done():
				return
			}
		}
	}()
	return p, cancel
}

// await waits until p watches a proxy whose status satisfies fits, and returns its PID.
func await(t *testing.T, p *Proxy, fits func(routing.Status) bool) int {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		p.mu.Lock()
		watched := p.current
		p.mu.Unlock()
		if s, err := p.Status(t.Context(), nil); watched && err == nil && fits(s) {
			return s.PID
		}
	}
	t.Fatal("not in time")
	return 0
}

func TestProxyRunsWhileItIsNeeded(t *testing.T) {
	dir, err := os.MkdirTemp("", "launch") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	idle := New(Config{Program: filepath.Join(dir, "missing"), Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err := idle.Set(routing.State{}); err != nil {
		t.Error("without a service:", err)
	}
	if _, err := idle.Status(context.Background(), nil); !errors.Is(err, os.ErrNotExist) {
		t.Error("without a proxy:", err)
	}

	end := func(pid int) { _ = syscall.Kill(pid, syscall.SIGKILL) }
	p, stop := start(t, dir, "one")
	first := await(t, p, func(routing.Status) bool { return true })
	end(first)
	second := await(t, p, func(s routing.Status) bool { return s.PID != first })
	stop()

	// A new meshd of the same version adopts and watches the process. A meshd of another version replaces it.
	p, stop = start(t, dir, "one")
	if pid := await(t, p, func(routing.Status) bool { return true }); pid != second {
		t.Errorf("process %d, want %d", pid, second)
	}
	end(second)
	third := await(t, p, func(s routing.Status) bool { return s.PID != second })
	stop()
	defer end(third)
	p, stop = start(t, dir, "two")
	last := await(t, p, func(s routing.Status) bool { return s.Version == "two" })
	for range 2 { // a process that should stop is replaced while it still runs
		defer end(last)
		_ = syscall.Kill(last, syscall.SIGTERM)
		last = await(t, p, func(s routing.Status) bool { return s.PID != last })
	}
	stop()
	end(last)
}

func TestCallsNeedAProxyOfTheSameVersion(t *testing.T) {
	for _, c := range []struct {
		program, version string
		runs, serves     bool
	}{{"/proc/self/exe", "two", true, true}, {"/proc/self/exe", "one", true, false}, {"/missing", "two", false, false}} {
		dir, err := os.MkdirTemp("", "launch")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		p := New(Config{Program: c.program, Dir: dir, Args: []string{c.version}, Version: "two", Ready: func() {}, Logger: slog.New(slog.DiscardHandler)})
		if err := p.Set(routing.State{Callees: []routing.Callee{{ID: "s1"}}}); err != nil || p.Runs() != c.runs || p.ServesCalls() != c.serves {
			t.Errorf("%+v: error %v, runs %t, serves %t", c, err, p.Runs(), p.ServesCalls())
		}
		if s, err := p.Status(t.Context(), nil); err == nil {
			_ = syscall.Kill(s.PID, syscall.SIGKILL)
		}
	}
}
