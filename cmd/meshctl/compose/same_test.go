package compose

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command"
	cliflags "github.com/docker/cli/cli/flags"
	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
)

// deployedObjects returns the objects that `stack deploy` creates in an empty swarm, with
// Docker's own command or with meshctl's.
func deployedObjects(t *testing.T, docker bool, files ...string) (createdObjects, string, error) {
	t.Helper()
	here, have := emptySwarm(t)
	args := []string{"deploy", "--detach", "--resolve-image=never", "shop"}
	for _, file := range files {
		args = append(args, "-c", file)
	}
	_, errs, err := runStack(t, docker, here, "", args...)
	return have, errs, err
}

// stackConfigOf runs meshctl's `stack config`.
func stackConfigOf(t *testing.T, stdin string, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	return runStack(t, false, os.DevNull, stdin, append([]string{"config"}, args...)...)
}

// runStack runs Docker's or meshctl's `stack` with the API at a socket.
func runStack(t *testing.T, docker bool, socket, stdin string, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	dockerCLI := clitest.NewCLI(t, command.WithInputStream(io.NopCloser(strings.NewReader(stdin))), command.WithOutputStream(&out), command.WithErrorStream(&errs))
	if err := dockerCLI.Initialize(&cliflags.ClientOptions{Hosts: []string{"unix://" + socket}, ConfigDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	stack := Command(dockerCLI)
	if docker {
		stack = dockercmd.Find(dockercmd.All(dockerCLI), "stack")
	}
	stack.SilenceErrors, stack.SilenceUsage = true, true
	stack.SetArgs(args)
	err = stack.ExecuteContext(t.Context())
	return out.String(), errs.String(), err
}

// compose-go refuses or misreads these files, which is why Docker's loader comes first.
func TestFilesThatNeedDockersLoader(t *testing.T) {
	for _, key := range []string{"ports: ['8000-8002:80']", "command: echo a && b"} {
		text := "services: {a: {image: x, " + key + "}}"
		want, _, _ := runStack(t, true, os.DevNull, text, "config", "-c", "-")
		if got, _, err := stackConfigOf(t, text, "-c", "-"); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", key, got, err, want)
		}
	}
}

func values(m createdObjects) any {
	text, _ := json.Marshal(m)
	var v any
	_ = json.Unmarshal(text, &v)
	return v
}

// Files that Docker's loader accepts give the same result as with Docker, also with several
// files.
func TestVersion3GivesDockersResult(t *testing.T) {
	for _, files := range [][]string{{"testdata/format3.yaml"}, {"testdata/format3.yaml", "testdata/format3.over.yaml"}} {
		want, _, err := deployedObjects(t, true, files...)
		if err != nil {
			t.Fatal(err)
		}
		got, warning, err := deployedObjects(t, false, files...)
		if err != nil || warning != "" {
			t.Errorf("%v, %q", err, warning)
		}
		if diff := cmp.Diff(values(want), values(got)); diff != "" {
			t.Errorf("%v: want-, have+:\n%s", files, diff)
		}
	}
	want, _, _ := runStack(t, true, os.DevNull, "", "config", "-c", "testdata/format3.yaml")
	got, _, err := stackConfigOf(t, "", "-c", "testdata/format3.yaml")
	if diff := cmp.Diff(strings.ReplaceAll(want, "$", "$$"), got); err != nil || diff != "" {
		t.Errorf("%v: want-, have+:\n%s", err, diff)
	}
}

// As with docker stack, no loader reads a .env file. Its variables must not be lost in silence.
func TestVariablesInDotEnvStopADeploy(t *testing.T) {
	for _, more := range []string{"user: '${TAG:-none}'", "user: $TAG, cpus: 0.5", "environment: [TAG]", "environment: {TAG: }"} {
		file := clitest.File(t, "services: {web: {image: x, "+more+"}}")
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), ".env"), []byte("TAG=a\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if all, _, err := deployedObjects(t, false, file); err == nil || !strings.Contains(err.Error(), "export TAG") {
			t.Errorf("%s: got %v and %s, want a refusal", more, err, all["services"])
		}
	}
}
