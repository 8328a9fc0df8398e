package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/test/support/long"
)

// Labels from files are the same as those of compose-go.
func TestLabelFiles(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("HOME", "/home")
	files := []string{"A=1\nB=$A-$HOME-${C:-c}\nexport D='$A'\n", "A=2\nE=$A\nF=\"$E\\n\\$A\"\nB\nG=${NO:+x}${A:+y}\n", "# nothing\n"}
	service := types.ServiceConfig{ContainerSpec: types.ContainerSpec{Labels: types.Labels{"D": "own"}}}
	for i, text := range files {
		file := filepath.Join(dir, string(rune('a'+i)))
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		service.LabelFiles = append(service.LabelFiles, file)
	}
	p := &types.Project{Services: types.Services{"web": service}}
	want, err := p.WithServicesLabelsResolved(false)
	if err != nil {
		t.Fatal(err)
	}
	s := composeSource{names: []string{clitest.File(t, "")}}
	if err := s.read(nil); err != nil {
		t.Fatal(err)
	}
	if err := s.addLabels(p); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want.Services["web"].Labels, p.Services["web"].Labels); diff != "" || len(p.Services["web"].Labels) < 6 {
		t.Errorf("want-, have+:\n%s", diff)
	}
}

// Files that others include or extend get the same messages as those of the command, at any depth.
func TestMessagesAboutIncludedFiles(t *testing.T) {
	for _, part := range []string{"include: [deep/base.yaml]", "services: {db: {extends: {file: deep/base.yaml, service: db}, environment: [A=1]}}"} {
		for line, want := range map[string]string{
			"environment: {DAY: 2026-01-02}":          "base.yaml:4: quote the date 2026-01-02",
			"labels: {at: 2026-01-02T10:00:00+02:00}": "base.yaml:4: quote the date",
			"logging: {options: {day: 2026-01-02}}":   "base.yaml:4: quote the date",
			"labels: {v: 3.10}":                       "base.yaml:4: labels.v: 3.10 without quotes",
			"dns: [resolver]":                         "base.yaml:4: services.db.dns.0",
		} {
			file := clitest.File(t, "include: [sub/part.yaml]")
			err := os.CopyFS(filepath.Dir(file), fstest.MapFS{
				"sub/part.yaml":      {Data: []byte(part)},
				"sub/deep/base.yaml": {Data: []byte("services:\n  db:\n    image: x\n    " + line)},
				"deep/base.yaml":     {Data: []byte("x-unused: 2020-03-04")},
			})
			if err != nil {
				t.Fatal(err)
			}
			if _, warnings, err := deployedObjects(t, false, file); !strings.Contains(fmt.Sprint(warnings, err), want) {
				t.Errorf("%s, %s: got %q and %v, want %q", part, line, warnings, err, want)
			}
		}
	}
}

func TestIncludeCycles(t *testing.T) {
	long.SkipShort(t)
	for path, want := range map[string]string{"compose.yaml": "include cycle", "[/dev/null, $SELF]": "include itself"} {
		file := clitest.File(t, "include: [{path: "+path+"}]")
		t.Setenv("SELF", file)
		if err := loadFile(t, file); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

// An included file may use the variables of its include entry in file names.
func TestVariablesOfIncludes(t *testing.T) {
	file := clitest.File(t, "include: [{path: sub/part.yaml, env_file: F.env}]\nservices: {web: {image: x}}\n")
	dir := filepath.Dir(file)
	if err := os.Mkdir(filepath.Join(dir, "sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"F.env": "F=db.env\nP=more.yaml\n", "sub/db.env": "FROMFILE=$F\n", "sub/more.yaml": "services: {more: {image: '${F}'}}\n",
		"sub/part.yaml": "include: ['$P']\nservices: {db: {image: x, env_file: '${F}'}}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	all, messages, err := deployedObjects(t, false, file)
	if err != nil || !strings.Contains(messages, "db.env literally") {
		t.Fatal(err, messages)
	}
	if db := string(all["services"]["shop_db"]); !strings.Contains(db, `"FROMFILE=$F"`) {
		t.Errorf("the service is %s", db)
	}
	if more := string(all["services"]["shop_more"]); !strings.Contains(more, `"Image":"db.env:latest"`) {
		t.Errorf("the service is %s", more)
	}
}
