package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notRun has the blocks of commands that no script names, or their pages, with the reason.
var notRun = map[string]string{
	"README.md#meshd":                          "the demo checks itself, and the other command is make test",
	"README.md#grow-out-of-one-compose-server": "it needs a project that Compose runs; other tests take over, add a node and move a volume",
	"README.md#run-a-compose-project":          "docs/compose.md has the same command, with a project",
	"docs/lab.md#run-your-own-project":         "it needs the demo's container",
	"docs/lab.md#run-your-own-project-2":       "TestInternet in cmd/meshctl/lab checks the flag",
	"docs/lab.md#run-your-own-project-3":       "it needs a project of the reader",
	"docs/lab.md#in-a-container":               "test/demo/check.sh does the same in the long run",
	"docs/benchmarks.md":                       "benchmarks take minutes, and fail on busy machines",
	"docs/commands.md":                         "these are the examples of the help, which TestExamplesParse in cmd/meshctl checks",
}

var (
	anyBlock  = regexp.MustCompile("(?ms)^ *```([^\n]*)\n(.*?)^ *```$")
	blockName = regexp.MustCompile(`\bdocs/[\w-]+\.md#[a-z0-9-]+`)
	// pageStep matches a choice of a page, or a call of a function in page.sh.
	pageStep = regexp.MustCompile(`(?m)^\s*page=(docs/[\w-]+\.md)|(?:^\s*|\b(?:do|then|else|outsider|gitlab|(?:on|ann|github) \S+) |=\S* |[;&|] )(?:follow|await|fails|serves|skip|typing (?:\$?'[^']*'|"[^"]*"|\S+)) (\d*-?[a-z][a-z0-9-]*)(?:$|[ ;])`)
)

// blocksOfScripts returns the names of the blocks that scripts run, or skip with a reason.
func blocksOfScripts(t *testing.T) (names []string) {
	t.Helper()
	for _, pattern := range []string{"hosts/*.sh", "docs/guides/*.sh", "docs/lab.sh", "swarmimport/traefik.sh"} {
		paths, err := filepath.Glob(root + "/test/suites/" + pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			raw, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			text, page := comment.ReplaceAllString(string(raw), ""), ""
			if strings.Contains(pattern, "guides") {
				page = "docs/" + strings.TrimSuffix(filepath.Base(path), ".sh") + ".md"
			}
			names = append(names, blockName.FindAllString(text, -1)...)
			for _, m := range pageStep.FindAllStringSubmatch(text, -1) {
				if m[1] != "" {
					page = m[1]
				} else if page != "" {
					names = append(names, page+"#"+m[2])
				}
			}
		}
	}
	return names
}

// TestCommandsRun checks that a script runs each block of commands in README.md and docs.
func TestCommandsRun(t *testing.T) {
	out, err := exec.Command(root + "/test/suites/docs/block.sh").Output()
	blocks, run := strings.Fields(string(out)), blocksOfScripts(t)
	if err != nil || len(blocks) < 20 {
		t.Fatal(len(blocks), err)
	}
	for _, name := range blocks {
		page, _, _ := strings.Cut(name, "#")
		excused := notRun[name] != "" || notRun[page] != ""
		if ran := slices.Contains(run, name); !ran && !excused {
			t.Errorf("no test runs the commands at %s: add them to the page's script in test/suites/docs/guides", name)
		} else if ran && excused {
			t.Errorf("notRun has the commands at %s, but a test runs them", name)
		}
	}
	for _, name := range run {
		if !slices.Contains(blocks, name) {
			t.Errorf("a test runs commands at %s, where there are none", name)
		}
	}
	for name, text := range documents(t) {
		for _, m := range anyBlock.FindAllStringSubmatch(text, -1) {
			if found := commandsIn("```sh\n" + m[2] + "```"); (m[1] == "bash" || m[1] == "shell" || m[1] == "console") && len(found) > 0 {
				t.Errorf("%s: a block with the command %q does not begin with ```sh", name, strings.Join(found[0], " "))
			}
		}
	}
}
