package release

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// commands returns the three ways to deploy some files.
func commands(files ...string) []string {
	up := "compose -p shop -f " + strings.Join(files, " -f ") + " up --dry-run"
	return []string{"stack diff shop -c " + strings.Join(files, " -c "), up, up + " --in-place"}
}

// needPrograms returns the paths of meshctl of the last release and of this tree.
func needPrograms(t *testing.T) (release, current string) {
	t.Helper()
	return need.Tool(t, need.LastRelease(t)+"/meshctl"), need.Path("bin/meshctl") // make tools builds both
}

// deploy runs a program against a manager with some objects, and returns the objects that it then has.
func deploy(t *testing.T, program, dir, args string, before map[string]keys) (map[string]keys, error) {
	m := &manager{objects: maps.Clone(before)}
	cmd := exec.CommandContext(t.Context(), program, strings.Fields(args)...)
	cmd.Dir = dir
	cmd.Env = []string{"KEY=sesame", "HOME=/nonexistent", "GOGC=off", "DOCKER_HOST=unix://" + string(clitest.Daemon(t, m.ServeHTTP))}
	cmd.Env = append(cmd.Env, "IMAGE=x", "POSTGRES_PASSWORD=x", "SHOP_PASSWORD=x")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	return m.objects, nil
}

// compare checks a first deploy, and one that follows that of the release. It reports whether the release accepts the project.
func compare(t *testing.T, dir, args string) bool {
	release, current := needPrograms(t)
	before := map[string]keys{"configs/outside": {"Name": "outside"}}
	for name := range strings.FieldsSeq("outside grafana-password guestbook-password voting-password postgres-password") {
		before["secrets/"+name] = keys{"Name": name}
	}
	for _, step := range []string{"create", "update"} {
		want, refusal := deploy(t, release, dir, args, before)
		got, err := deploy(t, current, dir, args, before)
		if refusal != nil {
			t.Logf("%s: the release refuses with %v; now: %v", args, refusal, err)
			return false
		}
		if err != nil {
			t.Errorf("%s: %v", args, err)
		} else if diff := cmp.Diff(want, got, cmpopts.IgnoreMapEntries(isEmpty)); diff != "" {
			t.Errorf("%s, %s: release-, now+:\n%s", args, step, diff)
		}
		before = want
	}
	return true
}

// isEmpty reports whether a value is null or an empty list, which the API does not tell apart.
func isEmpty(_ string, value any) bool {
	list, isList := value.([]any)
	return value == nil || isList && len(list) == 0
}

func TestSameSpecsForSamples(t *testing.T) {
	long.Only(t)
	needPrograms(t)
	out, err := exec.CommandContext(t.Context(), "git", "-C", need.Path("."), "ls-files", "*.yaml", "*.yml").Output()
	must(t, err)
	compared, isStack := 0, regexp.MustCompile(`(?m)^services:`)
	for file := range strings.FieldsSeq(string(out)) {
		if text, _ := os.ReadFile(need.Path(file)); !isStack.Match(text) {
			continue
		}
		for _, args := range commands(need.Path(file)) {
			if compare(t, "/", args) {
				compared++
			}
		}
	}
	if t.Logf("%d deploys compared", compared); compared < 50 {
		t.Error("want at least 50")
	}
}

func TestSameSpecsForGenerated(t *testing.T) {
	needPrograms(t)
	all, format3 := settings(t)
	wanted, compared := long.Size(30, 1000), 0
	for seed := 0; compared < wanted && seed < 2*wanted; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, dir, texts := rand.New(rand.NewPCG(uint64(seed), 0)), t.TempDir(), maps.Clone(files)
			names, from := []string{"compose.yaml", "override.yaml"}[:1+random.IntN(4)/3], all[:[]int{format3, len(all)}[seed%2]]
			for _, name := range names {
				texts[name] = generate(t, random, from)
			}
			for name, text := range texts {
				must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
				must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
			}
			if compare(t, dir, commands(names...)[seed%3]) {
				compared++
			}
			if t.Failed() {
				t.Log(texts["compose.yaml"], texts["override.yaml"])
			}
		})
	}
	if compared < wanted {
		t.Errorf("the release accepts only %d projects, want %d", compared, wanted)
	}
}
