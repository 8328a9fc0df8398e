// Package clitest provides daemons and files for the tests of meshctl.
package clitest

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/label"
)

// NodeWithVersion returns a ready node with a version of meshd.
func NodeWithVersion(name, version string) swarm.Node {
	n := swarm.Node{ID: name + "id", Description: swarm.NodeDescription{Hostname: name}}
	n.Description.Engine = swarm.EngineDescription{EngineVersion: "28.5.2", Labels: map[string]string{label.Version: version}}
	n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
	return n
}

// socket is the path of a test daemon's socket.
type socket string

// Dialer implements meshapi.Dialer.
func (s socket) Dialer() func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", string(s))
	}
}

// Daemon serves h on a socket until the test ends.
func Daemon(t *testing.T, h http.HandlerFunc) socket {
	t.Helper()
	path := filepath.Join(t.TempDir(), "meshd.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	var serving sync.WaitGroup
	serving.Go(func() { _ = srv.Serve(l) }) // it returns when the server is closed
	t.Cleanup(func() {
		srv.Close()
		serving.Wait()
	})
	return socket(path)
}

// Answer returns a handler that sends v as JSON.
func Answer(v any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(v) }
}

// PipeWith returns a named pipe that provides the text once, to one reader.
func PipeWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "pipe")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = os.WriteFile(path, []byte(text), 0o600) // a reader with a limit closes it early
	}()
	t.Cleanup(func() {
		for { // unblocks the writer if the pipe was never read
			if f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil {
				f.Close()
			}
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})
	return path
}

// NewCLI returns Docker's CLI, not yet initialized.
func NewCLI(t *testing.T, options ...command.CLIOption) *command.DockerCli {
	t.Helper()
	dockerCLI, err := command.NewDockerCli(options...)
	if err != nil {
		t.Fatal(err)
	}
	return dockerCLI
}

// File returns the path of a new file with the text. Its name is compose.yaml.
func File(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
