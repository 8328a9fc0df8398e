package main

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command"
	"github.com/google/go-cmp/cmp"
)

// deployedObjects returns the objects that `stack deploy` creates in an empty swarm, with
// Docker's own command or with meshctl's.
func deployedObjects(t *testing.T, docker bool, files ...string) (createdObjects, string, error) {
	t.Helper()
	here, have := emptySwarm(t)
	_, errs, err := stackCommandOf(t, docker, files, "--host", "unix://"+here, "stack", "deploy", "--detach", "--resolve-image=never", "shop")
	return have, errs, err
}

func stackCommandOf(t *testing.T, docker bool, files []string, args ...string) (string, string, error) {
	t.Helper()
	for _, file := range files {
		args = append(args, "-c", file)
	}
	var out, errs bytes.Buffer
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	dockerCLI := newTestCLI(t, command.WithInputStream(io.NopCloser(strings.NewReader(""))), command.WithOutputStream(&out), command.WithErrorStream(&errs))
	top := newTopLevel(dockerCLI)
	top.SetArgs(args)
	root, rest, err := top.HandleGlobalFlags()
	if err == nil {
		err = top.Initialize()
	}
	if err != nil {
		t.Fatal(err)
	}
	if docker {
		root.RemoveCommand(findCommand(root.Commands(), "stack"))
		root.AddCommand(findCommand(dockerCommands(dockerCLI), "stack"))
	}
	root.SetArgs(rest)
	err = root.ExecuteContext(t.Context())
	return out.String(), errs.String(), err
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
	want, _, _ := stackCommandOf(t, true, []string{"testdata/format3.yaml"}, "stack", "config")
	got, _, err := stackCommandOf(t, false, []string{"testdata/format3.yaml"}, "stack", "config")
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v: want-, have+:\n%s", err, diff)
	}
}

// As with docker stack, no loader reads variables from a .env file.
func TestDotEnvIsNotRead(t *testing.T) {
	for _, more := range []string{"", ", cpus: 0.5"} {
		file := write(t, "services: {web: {image: 'x:${TAG:-none}'"+more+"}}")
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), ".env"), []byte("TAG=a\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Chdir(filepath.Dir(file))
		all, _, err := deployedObjects(t, false, file)
		if spec := string(all["services"]["shop_web"]); err != nil || !strings.Contains(spec, `"Image":"x:none"`) {
			t.Errorf("%v: the service is %s", err, spec)
		}
	}
}
