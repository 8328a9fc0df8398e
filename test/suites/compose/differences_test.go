package compose

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labtest"
)

// differences has the rows of the manual's table. Each turns what Compose shows into what meshd must show. Deleted facts are not compared.
var differences = []struct {
	subject string
	apply   func(want facts, v *service, mode string)
}{
	{"files outside all volumes", func(want facts, v *service, _ string) {
		if v.renewed {
			delete(want, "scratch file")
		}
	}},
	{"anonymous volumes", func(want facts, v *service, _ string) {
		if v.source == "" && v.wasDown && !v.stopped {
			want["rows"] = strings.Join(slices.Concat(v.imported, v.written), " ")
			wantWholeQueue(want, v)
		}
	}},
	{"no `hostname`", func(want facts, v *service, _ string) {
		if v.Hostname == "" && v.recreated && !v.stopped {
			wantWholeQueue(want, v)
		}
	}},
	{"no `restart`", nil}, // side.revive makes Compose do the same
	{"`up`", nil},         // side.up makes Compose do the same
	{"a sent directory", func(want facts, v *service, mode string) {
		if mode != sent {
			return
		}
		delete(want, "rows in the directory")
		delete(want, "file in the directory")
		if v.edited {
			delete(want, "config")
		}
	}},
	{"a newer image without `pull`", func(want facts, v *service, mode string) {
		if mode == sent && v.upgraded {
			delete(want, "version")
		}
	}},
	{"a directory in place that has lost its files", nil}, // testDirectory and testReplacedDirectory have these
	{"a check that fails after it has passed", nil},       // no step breaks a check
}

func wantWholeQueue(want facts, v *service) {
	if v.server == "store" {
		want["queue"] = strings.Join(v.written, " ")
	}
}

// revive starts a service without `restart` that has ended under Compose.
func (s side) revive(v *service) result {
	if s.mode != byCompose || v.Restart != "" || v.stopped {
		return result{}
	}
	// `compose start` would also start its dependencies.
	return s.site.run(s.machine(), "", s.nodes[0].Engine, "docker", "start", v.container(s.project))
}

func TestManualListsTheDifferences(t *testing.T) {
	page, err := os.ReadFile("../../../docs/differences.md")
	labtest.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Differences from Compose\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, rows, _ := strings.Cut(section, "---|\n")
	var listed, allowed []string
	for _, row := range regexp.MustCompile(`(?m)^\| (.*?) \|`).FindAllStringSubmatch(rows, -1) {
		listed = append(listed, row[1])
	}
	for _, d := range differences {
		allowed = append(allowed, d.subject)
	}
	if !slices.Equal(listed, allowed) {
		t.Errorf("the manual lists %q, want the differences that the test allows: %q", listed, allowed)
	}
}
