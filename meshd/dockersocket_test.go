package meshd

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/meshd/host/sockets"
)

// ask sends one request over a new connection, and returns status and body.
func ask(t *testing.T, socket, method, path string) string {
	t.Helper()
	c, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: docker\r\nContent-Length: 0\r\n\r\n", method, path)
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(res.StatusCode, " ", string(body))
}

// TestDockerSocketOutlivesTheDaemon checks that clients reach the daemon while it runs, and wait while it starts. While it is
// down, engine commands work, and swarm commands are rejected with the reason instead of reaching the engine.
func TestDockerSocketOutlivesTheDaemon(t *testing.T) {
	dir := t.TempDir()
	engine := enginetest.New(t)
	serve := func(name string, restart time.Duration) string {
		l, err := sockets.Listen(filepath.Join(dir, name), "")
		if err != nil {
			t.Fatal(err)
		}
		d := DockerSocket{Engine: engine.Socket, RunDir: dir, Restart: restart, Idle: time.Hour, Logger: slog.New(slog.DiscardHandler)}
		ended := make(chan error, 1)
		go func() { ended <- d.Serve(t.Context(), l) }()
		t.Cleanup(func() {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
		return filepath.Join(dir, name)
	}
	// On a busy machine, the daemon may start too late for clients of the first socket.
	socket, patient := serve("docker.sock", 200*time.Millisecond), serve("wait.sock", time.Minute)

	for _, name := range []string{"first daemon", "second daemon"} {
		early := make(chan string)
		if name == "first daemon" {
			go func() { early <- ask(t, patient, "GET", "/services") }() // waits for the daemon
		} else {
			close(early)
		}
		handoff, err := sockets.ListenHandoff(handoffSocket(dir))
		if err != nil {
			t.Fatal(err)
		}
		srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) })}
		served := make(chan struct{})
		go func() { defer close(served); _ = srv.Serve(handoff) }()
		if got := <-early; got != "" && got != "200 "+name {
			t.Errorf("a client that waited got %q", got)
		}
		if got := ask(t, socket, "GET", "/services"); got != "200 "+name {
			t.Errorf("with %s: %q", name, got)
		}
		srv.Close()
		<-served

		if got := ask(t, socket, "GET", "/v1.41/containers/json"); !strings.HasPrefix(got, "200 [") {
			t.Errorf("containers without a daemon: %q", got)
		}
		for _, refused := range []string{"GET /v1.41/services", "GET /v1.41.0/nodes", "POST /v1.41/swarm/init", "GET /%761.41/secrets", "POST /swarm/leave?force=1"} {
			method, path, _ := strings.Cut(refused, " ")
			got := ask(t, socket, method, path)
			if strings.HasPrefix(got, "200") || strings.HasPrefix(got, "404") {
				t.Errorf("%s without a daemon: %q", refused, got)
			}
		}
		if got := ask(t, socket, "GET", "/v1.41/services"); !strings.HasPrefix(got, "503 ") || !strings.Contains(got, "systemctl start meshd") {
			t.Errorf("services without a daemon: %q", got)
		}
	}
	for _, r := range engine.Requests() {
		if strings.Contains(r, "services") || strings.Contains(r, "swarm") || strings.Contains(r, "nodes") || strings.Contains(r, "secrets") {
			t.Errorf("the engine was asked %s", r)
		}
	}
}

func TestDockerSocketEndsWhenIdle(t *testing.T) {
	l, err := sockets.Listen(filepath.Join(t.TempDir(), "docker.sock"), "")
	if err != nil {
		t.Fatal(err)
	}
	d := DockerSocket{Engine: "/nowhere", RunDir: t.TempDir(), Idle: 10 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
	if err := d.Serve(t.Context(), l); err != nil {
		t.Fatal(err)
	}
}
