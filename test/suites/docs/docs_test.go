// Package docs checks the documentation. The commands in it must exist, with their flags, and its links, labels and limits must be correct.
package docs

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

const root = "../../.."

// documents returns all documents with commands that a reader may copy. The demo also prints some.
func documents(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(root + "/docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	examples, err := filepath.Glob(root + "/examples/*/README.md")
	if err != nil {
		t.Fatal(err)
	}
	paths = append(paths, examples...)
	texts := map[string]string{}
	for _, path := range append(paths, root+"/README.md", root+"/CONTRIBUTING.md", root+"/SECURITY.md", root+"/test/demo/demo.sh") {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		texts[strings.TrimPrefix(path, root+"/")] = string(raw)
	}
	return texts
}

func TestCommandsExist(t *testing.T) {
	targets := makeTargets(t)
	h := helper{program: buildMeshctl(t), known: map[string]help{}}
	t.Run("checks catch", h.testChecksCatch)
	seen := 0
	for name, text := range documents(t) {
		for _, words := range commandsIn(text) {
			seen++
			var problem string
			switch words[0] {
			case "make":
				problem = missingTarget(targets, words[1:])
			case "docker", "meshctl":
				if i := slices.Index(words, "build"); words[0] == "docker" && i > 0 && words[i-1] != "image" {
					words = slices.Insert(words, i, "image") // meshctl has only the long form
				}
				if !slices.Equal(words, []string{"docker", "builder", "prune"}) { // meshctl lacks this command of the engine
					problem = h.check(words[1:])
				}
			}
			if problem != "" {
				t.Errorf("%s: %s: %s", name, strings.Join(words, " "), problem)
			}
		}
	}
	if seen < 30 {
		t.Errorf("found only %d commands, so the documents are not parsed correctly", seen)
	}
}

// The checks must detect errors.
func (h *helper) testChecksCatch(t *testing.T) {
	for line, good := range map[string]bool{
		"lab up --nodes 3 --managers 3":                        true,
		"lab up --name other --bare":                           true,
		"lab exec node1 -- sh --posix":                         true,
		"service create --publish 80:80 image cmd --unknown":   true,
		"service create --publsh 80:80 image":                  false,
		"service exec -it web sh":                              true,
		"service exec -ix web sh":                              false,
		"lab up --nods 3":                                      false,
		"lab explode":                                          false,
		"dashboard --listen :8443":                             true,
		"dashboard explode":                                    false,
		"compose -f a.yaml up --build":                         true,
		"compose -f a.yaml up --biuld":                         false,
		"compose -f a.yaml explode":                            false,
		"servce ls":                                            false,
		"lab ls --format json":                                 true,
		"--host unix:///run/meshd/meshd.sock service ps a b c": true,
	} {
		if problem := h.check(strings.Fields(line)); (problem == "") != good {
			t.Errorf("%s: %q", line, problem)
		}
	}
	if missingTarget([]string{"demo"}, []string{"-C", "x", "demo"}) != "" || missingTarget([]string{"demo"}, []string{"dmeo"}) == "" {
		t.Error("make's targets are not checked")
	}
}

func TestLinksResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#]*)(?:#([^)]+))?\)`)
	for name, text := range documents(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") || !strings.HasSuffix(name, ".md") {
				continue
			}
			target := filepath.Join(filepath.Dir(name), cmp.Or(m[1], filepath.Base(name)))
			if _, err := os.Stat(filepath.Join(root, target)); err != nil {
				t.Errorf("%s: %v", name, err)
			} else if page, _ := os.ReadFile(filepath.Join(root, target)); m[2] != "" && !slices.Contains(anchors(string(page)), m[2]) {
				t.Errorf("%s: %s has no heading %s", name, target, m[2])
			}
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	all := documents(t)
	for name := range all {
		page, inManual := strings.CutPrefix(name, "docs/")
		if inManual && page != "README.md" && !strings.Contains(all["docs/README.md"], "]("+page+")") {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
}

// anchors returns the names by which links refer to the headings of a page.
func anchors(text string) (names []string) {
	dropped := regexp.MustCompile(`\]\(.*\)|[^a-z0-9 -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(text, -1) {
		names = append(names, strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return names
}

// The overview of packages must list all of them, and none that does not exist.
func TestArchitectureNamesThePackages(t *testing.T) {
	text := documents(t)["docs/architecture.md"]
	for _, folder := range []string{"overlay", "ipvs", "dns", "certs", "meshd", "orchestrator", "internal", "cmd", "test"} {
		for _, m := range regexp.MustCompile(`\b`+folder+`/[a-z]+\b`).FindAllString(text, -1) {
			if _, err := os.Stat(filepath.Join(root, m)); err != nil {
				t.Error("docs/architecture.md:", err)
			}
		}
		entries, err := os.ReadDir(filepath.Join(root, folder))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if e.IsDir() && folder != "test" && e.Name() != "bpf" && e.Name() != "testdata" && !regexp.MustCompile(`\b`+e.Name()+`\b`).MatchString(text) {
				t.Errorf("docs/architecture.md does not mention %s/%s", folder, e.Name())
			}
		}
	}
}

func makeTargets(t *testing.T) []string {
	t.Helper()
	var targets []string
	for _, file := range []string{"Makefile", "test/tools/tools.mk", "test/bench/bench.mk"} {
		raw, err := os.ReadFile(root + "/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):`).FindAllStringSubmatch(string(raw), -1) {
			targets = append(targets, m[1])
		}
	}
	return targets
}

func missingTarget(targets, words []string) string {
	for i, word := range words {
		if strings.HasPrefix(word, "-") || strings.Contains(word, "=") || i > 0 && words[i-1] == "-C" {
			continue
		}
		if !slices.Contains(targets, word) {
			return "the Makefile has no target " + word
		}
	}
	return ""
}

func buildMeshctl(t *testing.T) string {
	t.Helper()
	long.SkipShort(t)
	program := filepath.Join(t.TempDir(), "meshctl")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, root+"/cmd/meshctl").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}
