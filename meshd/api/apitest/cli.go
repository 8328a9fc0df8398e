package apitest

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/need"
)

// CLI runs one of Docker's own clients against the server.
type CLI struct {
	*Rig
	binary string
	config string
}

// Clients returns the paths of the oldest and the newest client that make tools unpacks, by the name of their engine.
func Clients(t *testing.T) map[string]string {
	t.Helper()
	return map[string]string{"old-engine": need.Tool(t, "old-engine/docker"), "engine": need.Tool(t, "engine/docker")}
}

// NewCLI returns a client for a new server.
func NewCLI(t *testing.T, binary string) CLI {
	t.Helper()
	return CLI{Rig: New(t), binary: binary, config: t.TempDir()}
}

// Run runs a command and returns its output. The test fails if the exit status is not code.
func (c CLI) Run(code int, args ...string) string {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Env = []string{"DOCKER_HOST=unix://" + c.Socket, "DOCKER_CONFIG=" + c.config, "HOME=" + c.config, "PATH=/nonexistent"}
	cmd.Stdin = strings.NewReader("hidden")
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		c.T.Fatalf("docker %s: %v", strings.Join(args, " "), err)
	}
	if got := cmd.ProcessState.ExitCode(); got != code {
		c.T.Fatalf("docker %s: exit status %d, want %d\n%s", strings.Join(args, " "), got, code, out.String())
	}
	return strings.TrimSpace(out.String())
}

// Want runs a command and checks that its output contains all words, which are separated by "|".
func (c CLI) Want(code int, words string, args ...string) {
	c.T.Helper()
	out := c.Run(code, args...)
	for w := range strings.SplitSeq(words, "|") {
		if !strings.Contains(out, w) {
			c.T.Errorf("docker %s: %q is missing in\n%s", strings.Join(args, " "), w, out)
		}
	}
}
