package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// The limit on size applies to the files that a Compose file names, too.
func TestComposeLimits(t *testing.T) {
	dir := t.TempDir()
	large := filepath.Join(dir, "large")
	if err := os.WriteFile(large, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(large, input.MaxFile+1); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LARGE", large)
	if err := os.WriteFile(filepath.Join(dir, "small"), []byte("A=1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", dir)
	for name, text := range map[string]string{
		"F.env":     "F=" + large + "\n",
		"small.env": "F=small\n",
		"named.yml": "services:\n  db:\n    image: db\n    label_file: ${F:-small}\n",
		"over.yml":  "include: ['${F:-part4.yml}']\n",
		"part4.yml": "services:\n  db:\n    image: db\n",
		"part.yml":  "include: [part2.yml]\nservices:\n  db:\n    image: db\n",
		"part3.yml": "services:\n  db:\n    image: db\n    label_file: large\n",
		"part2.yml": "services:\n  db:\n    image: db\nsecrets:\n  s:\n    file: large\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const web = "services:\n  web:\n    image: web\n"
	for name, c := range map[string]struct{ text, refusal string }{
		"small files":         {web + "    env_file: small\nsecrets:\n  s:\n    file: ./small\n  none:\n    file: /dev/null\n", ""},
		"a file that is away": {web + "secrets:\n  s:\n    file: nowhere\n", "no such file"},
		"no YAML":             {"{", "did not find"},
		"env_file":            {web + "    env_file:\n    - small\n    - path: large\n", "larger than"},
		"variable":            {web + "    env_file: ${LARGE}\n", "larger than"},
		"extends":             {web + "    extends:\n      service: web\n      file: large\n", "larger than"},
		"include":             {"include:\n- path: [small, large]\n" + web, "larger than"},
		"default of variable": {web + "    env_file: ${NOWHERE:-large}\n", "larger than"},
		"by an include":       {"include: [part.yml]\n" + web, "larger than"},
		"by extends":          {web + "    extends:\n      service: db\n      file: part3.yml\n", "larger than"},
		"home":                {web + "    env_file: ~/large\n", "larger than"},
		"named by an include": {"include:\n- path: named.yml\n  env_file: F.env\n" + web, "larger than"},
		"included by another": {"include:\n- path: over.yml\n  env_file: F.env\n" + web, "larger than"},
		"included twice":      {"include:\n- over.yml\n- path: over.yml\n  env_file: F.env\n" + web, "larger than"},
		"a legal variable":    {"include:\n- path: named.yml\n  env_file: small.env\n" + web, ""},
		"secret":              {web + "secrets:\n  s:\n    file: large\n", "larger than"},
		"config":              {web + "configs:\n  c:\n    file: /dev/zero\n", "larger than"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(dir, "compose.yml")
			if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			err := loadFile(t, path)
			if c.refusal == "" && err != nil || c.refusal != "" && !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("got %v, want %q", err, c.refusal)
			}
		})
	}
	s := composeSource{names: []string{"-"}}
	if err := s.read(strings.NewReader(strings.Repeat("#", input.MaxFile+1))); err == nil {
		t.Error("a standard input of more than the limit is read")
	}
}

// loadFile loads a Compose file and all files that it refers to.
func loadFile(t *testing.T, path string) error {
	t.Helper()
	s := composeSource{names: []string{path}, stack: "shop"}
	stack, err := s.load(t.Context(), nil)
	if err == nil {
		_, err = stack.Convert(s.stack, s.readNamed)
	}
	return err
}
