package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/google/go-cmp/cmp"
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
	s := composeSource{names: []string{write(t, "")}}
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

// Files that include each other twice do not multiply without a limit.
func TestIncludesAreLimited(t *testing.T) {
	file := write(t, "include: [0.yaml]\nservices: {web: {image: x}}\n")
	t.Chdir(filepath.Dir(file))
	for i := range 30 {
		text := fmt.Sprintf("include: [{path: %d.yaml, env_file: a%d}, {path: %d.yaml, env_file: b%d}]\n", i+1, i, i+1, i)
		for name, text := range map[string]string{fmt.Sprint(i, ".yaml"): text, fmt.Sprint("a", i): fmt.Sprintf("V%d=a\n", i), fmt.Sprint("b", i): fmt.Sprintf("V%d=b\n", i)} {
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := os.WriteFile("30.yaml", []byte("services: {db: {image: x}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := loadFile(t, file); err == nil || !strings.Contains(err.Error(), "have more than 256 MiB") {
		t.Errorf("2^30 includes: %v", err)
	}
}

// An included file may use the variables of its include entry in file names.
func TestVariablesOfIncludes(t *testing.T) {
	file := write(t, "include: [{path: sub/part.yaml, env_file: F.env}]\nservices: {web: {image: x}}\n")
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
	if err != nil || messages != "" {
		t.Fatal(err, messages)
	}
	if db := string(all["services"]["shop_db"]); !strings.Contains(db, `"FROMFILE=$F"`) {
		t.Errorf("the service is %s", db)
	}
	if more := string(all["services"]["shop_more"]); !strings.Contains(more, `"Image":"db.env:latest"`) {
		t.Errorf("the service is %s", more)
	}
}
