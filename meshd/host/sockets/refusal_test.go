package sockets

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/internal/fdpass"
	"github.com/meshd/meshd/meshd/report"
)

// A client that connected before the daemon started gets the reason, and the socket stays for the next daemon.
func TestStandby(t *testing.T) {
	const daemonEnv = "SOCKETS_TEST_FAILING"
	if os.Getenv(daemonEnv) != "" {
		t.Setenv("LISTEN_PID", strconv.Itoa(os.Getpid()))
		Standby()(errors.New("a wrong flag"))
		return
	}
	path := filepath.Join(t.TempDir(), "s")
	l, err := Listen(path, "")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f, err := fdpass.Copy(l)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	client, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, _ = io.WriteString(client, "GET /nodes HTTP/1.0\r\n\r\n")
	daemon := exec.Command("/proc/self/exe", "-test.run=^TestStandby$")
	daemon.Env, daemon.ExtraFiles = append(os.Environ(), daemonEnv+"=1"), []*os.File{f}
	if out, err := daemon.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	_ = client.SetDeadline(time.Now().Add(time.Minute))
	answer, err := http.ReadResponse(bufio.NewReader(client), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if body, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(body), report.Failed+"a wrong flag") {
		t.Errorf("got %s %s, want the reason", answer.Status, body)
	}
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
}
