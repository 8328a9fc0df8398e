// Package promise checks that this tree has the commands, flags, labels, routes and JSON of the last release. It extracts facts from the
// source of both, and names them as users see them, so packages and types may move. exceptions.txt lists the deliberate differences.
//
// The facts say what can appear, but not when. A word or status that is changed in one place and remains in another may go unnoticed.
package promise

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/test/support/need"
)

const root = "../../../.."

var release = flag.String("release", "", "the revision to compare with (default: that in test/last-release)")

// facts has keys of the form "subject: detail". Each must remain, with the same value.
type facts map[string]string

func TestLastReleaseStillHolds(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds the meshctl of two revisions")
	}
	last := need.LastRelease(t)
	need.Tool(t, last) // a shallow clone does not have that revision
	revision := cmp.Or(*release, last)
	now := extract(t, root)
	// An extractor that finds nothing in both trees would see no difference.
	for _, key := range []string{
		"meshctl doctor: flag --format", "meshd: flag --socket", "label: mesh.lb",
		"POST /secrets/create: status 201", `GET /mesh/net/trace: response.Steps[].Hop "endpoint"`,
	} {
		if _, ok := now[key]; !ok {
			t.Errorf("the extractor does not find %s", key)
		}
	}
	was := released(t, revision)
	for _, l := range label.All() {
		if _, known := was["label: "+l.Name]; *release == "" && l.New == known {
			t.Errorf("label %s: New is %t, but it must be set exactly if the last release lacks the label", l.Name, l.New)
		}
	}
	found := breaks(was, now)
	for line := range strings.Lines(string(must(os.ReadFile("exceptions.txt")))) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		text, reason, _ := strings.Cut(line, " # ")
		matches := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(text), `\.\.\.`, ".*") + "$").MatchString
		if reason == "" || *release == "" && !slices.ContainsFunc(found, matches) {
			t.Errorf("exceptions.txt: this line has no reason, or is no longer needed: %s", line)
		}
		found = slices.DeleteFunc(found, matches)
	}
	if len(found) > 0 {
		t.Errorf("programs for %s may break; restore these, or give a reason in exceptions.txt:\n%s", revision, strings.Join(found, "\n"))
	}
}

func TestBreaks(t *testing.T) {
	was := facts{"a: x": "", "a: y": "int", "error: reworded": "400", "error: kept": "409", "row old: .A": "", "row old: .B": ""}
	now := facts{"a: z": "", "a: y": "bool", "error: kept": "400", "row new: .A": "", "row other: .B": "", "row other: .C": ""}
	want := []string{"a: x is gone", `a: y was "int", is "bool"`, `error: kept was "409", is "400"`, "row old: .B is gone"}
	if got := breaks(was, now); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// breaks describes the facts that no longer hold. The text of an error may change, but the same text must keep its status.
func breaks(was, now facts) (out []string) {
	oldRows, newRows := was.rows(), now.rows()
	for _, key := range slices.Sorted(maps.Keys(was)) {
		subject, detail, _ := strings.Cut(key, ": ")
		if oldRows[subject] != nil && newRows[subject] == nil {
			subject = closest(oldRows[subject], newRows)
		}
		switch value, ok := now[subject+": "+detail]; {
		case !ok && subject != "error":
			out = append(out, key+" is gone")
		case ok && value != was[key]:
			out = append(out, fmt.Sprintf("%s was %q, is %q", key, was[key], value))
		}
	}
	return out
}

// rows returns the details of each row of --format. Rows have only internal names, so one that has moved is found by its fields.
func (f facts) rows() map[string][]string {
	out := map[string][]string{}
	for key := range f {
		if subject, detail, _ := strings.Cut(key, ": "); strings.HasPrefix(subject, "row ") {
			out[subject] = append(out[subject], detail)
		}
	}
	return out
}

// closest returns the row that lacks the fewest details.
func closest(details []string, rows map[string][]string) (best string) {
	fewest := len(details)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if n := len(slices.DeleteFunc(slices.Clone(details), func(d string) bool { return slices.Contains(rows[name], d) })); n < fewest {
			best, fewest = name, n
		}
	}
	return best
}

// released returns the facts of a revision. They are kept below build until the extractor changes.
func released(t *testing.T, revision string) (out facts) {
	commit := strings.TrimSpace(run(t, root, "git", "rev-parse", "--verify", "--short=8", revision+"^{commit}"))
	extractor := []byte(run(t, root, "go", "version"))
	for _, name := range append(must(filepath.Glob("*.go")), commandsFile) {
		extractor = append(extractor, must(os.ReadFile(name))...)
	}
	dir := filepath.Join("build", commit)
	cache := fmt.Sprintf("%s/%s/facts-%.6x.json", root, dir, sha256.Sum256(extractor))
	if text, err := os.ReadFile(cache); err == nil && json.Unmarshal(text, &out) == nil {
		return out
	}
	// The source has a fixed path, because Go's build cache depends on it.
	run(t, root, "bash", "-eo", "pipefail", "-c", `[ -d "$0" ] || { mkdir -p "$0.$$"; git archive "$1" | tar -xC "$0.$$"; mv -T "$0.$$" "$0"; }`, dir+"/source", commit)
	out = extract(t, filepath.Join(root, dir, "source"))
	check(durable.Replace(cache, must(json.MarshalIndent(out, "", "")), 0o644))
	return out
}

func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%.200s in %s: %v", cmd, dir, err)
	}
	return string(out)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
