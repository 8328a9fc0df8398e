package runner

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestInspectorNeedsEvidence(t *testing.T) {
	suspended, ended := exec.Command("sleep", "60"), exec.Command("true")
	if err := suspended.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { suspended.Process.Kill(); suspended.Wait() }()
	if err := ended.Run(); err != nil {
		t.Fatal(err)
	}
	suspended.Process.Signal(syscall.SIGSTOP)
	const unhealthy = `"Running":true,"Health":{"Status":"unhealthy","FailingStreak":%d}`
	states := map[string]string{
		"runs": `"Running":true`, "paused": `"Running":true,"Paused":true`, "ended": `"Running":false`,
		"unhealthy": fmt.Sprintf(unhealthy, 3), "never-healthy": fmt.Sprintf(unhealthy, 3), "unpaused": fmt.Sprintf(unhealthy, 0),
		"suspended": fmt.Sprintf(`"Running":true,"Pid":%d`, suspended.Process.Pid),
	}
	socket := filepath.Join(t.TempDir(), "engine")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if state, known := states[path.Base(path.Dir(r.URL.Path))]; known {
			fmt.Fprintf(w, `{"Config":{"Healthcheck":{}},"State":{%s}}`, state)
		} else if r.URL.Path != "/_ping" {
			http.NotFound(w, r)
		}
	})}
	go server.Serve(l)
	defer server.Close()
	var tasks []protocol.WitnessedTask
	pids := map[string]int{"runs": os.Getpid(), "ended": ended.Process.Pid, "suspended": suspended.Process.Pid}
	for _, id := range []string{"runs", "never-healthy", "unpaused", "paused", "unhealthy", "removed", "ended", "suspended"} {
		tasks = append(tasks, protocol.WitnessedTask{ID: id, Container: id, PID: pids[id], Unhealthy: id == "never-healthy"})
	}
	inspector, err := NewInspector(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer inspector.Close()
	expect := func(want ...string) {
		t.Helper()
		eventually.True(t, fmt.Sprint("just these fail: ", want), func() bool {
			return slices.Equal(inspector.Failing(t.Context(), tasks), want)
		})
	}
	expect("paused", "unhealthy", "removed", "ended", "suspended")
	server.Close()
	expect("ended", "suspended")
}
