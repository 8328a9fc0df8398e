package order

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestInvalidLabels(t *testing.T) {
	for _, c := range [][3]string{
		{label.After, "db cache", "not the name of a service"},
		{label.After, "db:ready", "not one of"},
		{label.After, strings.Repeat("a,", maxDependencies+1), "more than"},
		{label.Once, "maybe", "neither true nor false"},
		{label.PreStart, "migrate && seed", "needs a shell"},
		{label.PreStart, "echo 'open", "closing quote"},
		{label.PreStart, `["migrate"]`, "not a list such as"},
		{label.PreStart, `[{"cmd": ["a"]}]`, "unknown field"},
		{label.PreStart, `[{"command": ["a"]}]]`, "after the list"},
		{label.PreStart, `[{"command": ["a"]}, {}]`, "step 2: the command is missing"},
		{label.PreStart, `[{"image": "A B"}]`, "not the name of an image"},
	} {
		err := Check(&swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{c[0]: c[1]}}})
		if !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s=%s: got %v, want %q", c[0], c[1], err, c[2])
		}
	}
}

func TestSpecOfHook(t *testing.T) {
	version := &store.Spec{RegistryAuth: "login", Template: swarm.TaskSpec{
		Placement: &swarm.Placement{MaxReplicas: 1},
		ContainerSpec: &swarm.ContainerSpec{
			Image: "example.com/app", Command: []string{"init"}, Args: []string{"serve"}, Env: []string{"A=1", "AB=2"},
			Mounts: []mount.Mount{{Source: "data-{{.Task.Slot}}"}, {Source: "shared"}},
		},
	}}
	before, _ := json.Marshal(version)
	for value, want := range map[string]string{
		`sh -c 'a && b'`: `example.com/app ["init"] ["sh" "-c" "a && b"] [A=1 AB=2] login`,
		`[{"image": "busybox", "entrypoint": [], "command": ["a"], "environment": {"A": "3"}}]`: `busybox ["a"] [] [AB=2 A=3] `,
	} {
		hooks, err := ParseHooks(value)
		if err != nil {
			t.Fatal(err)
		}
		s := hooks[0].Spec(version, 1)
		c := s.Template.ContainerSpec
		if got := fmt.Sprintf("%s %q %q %s %s", c.Image, c.Command, c.Args, c.Env, s.RegistryAuth); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if len(c.Mounts) != 1 || c.Mounts[0].Source != "shared" {
			t.Errorf("mounts %v, want only the shared one", c.Mounts)
		}
	}
	if after, _ := json.Marshal(version); !slices.Equal(before, after) {
		t.Errorf("the stored version changed to %s", after)
	}
}

// What the parsers accept can be written as meshctl does, and read again.
func FuzzLabels(f *testing.F) {
	for _, seed := range []string{"db, migrate:completed:optional", `sh -c "a b"`, `[{"image": "a", "environment": {"A": ""}}]`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		dependencies, _ := ParseAfter(value)
		for _, d := range dependencies {
			if again, err := ParseAfter(d.String()); !slices.Equal(again, []Dependency{d}) {
				t.Errorf("%v became %v, %v", d, again, err)
			}
		}
		if hooks, _ := ParseHooks(value); len(hooks) > 0 {
			text, _ := json.Marshal(hooks)
			if again, err := ParseHooks(string(text)); len(again) != len(hooks) {
				t.Errorf("%s became %v, %v", text, again, err)
			}
		}
	})
}
