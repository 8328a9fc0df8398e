package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A Compose file cannot make meshctl read or create unlimited data.
func TestComposeLimits(t *testing.T) {
	dir := t.TempDir()
	large := filepath.Join(dir, "large")
	if err := os.WriteFile(large, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(large, maxFile+1); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LARGE", large)
	if err := os.WriteFile(filepath.Join(dir, "small"), []byte("A=1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	growing := "A0=" + strings.Repeat("x", 1000) + "\n"
	for i := range 12 {
		growing += fmt.Sprintf("A%d=%s\n", i+1, strings.Repeat(fmt.Sprintf("$A%d", i), 10))
	}
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "project"), 0o700), os.Symlink("/dev/zero", filepath.Join(dir, "project", ".env"))); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", dir)
	for name, text := range map[string]string{
		"growing":   growing,
		"hidden":    "HOME=" + strings.Repeat("x", 1<<20) + "\nA=" + strings.Repeat("$HOME", 400) + "\n", // labels do not come from the environment
		"default":   "B=" + strings.Repeat("x", 1<<20) + "\nA=${HOME:-" + strings.Repeat("$B", 400) + "}\n",
		"F.env":     "F=" + large + "\n",
		"small.env": "F=small\n",
		"named.yml": "services:\n  db:\n    image: db\n    label_file: ${F:-small}\n",
		"over.yml":  "include: ['${F:-part4.yml}']\n",
		"ports.yml": "services:\n  web:\n    ports: ['1-65535']\n",
		"text.yml":  "services:\n  web:\n    command: " + strings.Repeat("a", 1<<20) + "\n",
		"part4.yml": "services:\n  db:\n    image: db\n",
		"first":     "B=" + strings.Repeat("x", 1<<20) + "\nC=$B$B$B$B$B$B$B$B\n",
		"second":    "D=" + strings.Repeat("$C", 100) + "\n",
		"part.yml":  "include: [part2.yml]\nservices:\n  db:\n    image: db\n",
		"cycle.yml": "include:\n- path: [part3.yml, cycle.yml]\n", // compose-go compares only the first path
		"part3.yml": "services:\n  db:\n    image: db\n    label_file: large\n",
		"part2.yml": "services:\n  db:\n    image: db\nsecrets:\n  s:\n    file: large\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	full := filepath.Join(dir, "full")
	if err := os.WriteFile(full, []byte("#"+strings.Repeat(" ", maxFile-1)), 0o600); err != nil {
		t.Fatal(err)
	}
	many := ""
	for i := range 40 {
		many += fmt.Sprintf("  s%d:\n    file: full\n", i)
	}
	const web = "services:\n  web:\n    image: web\n"
	const allPorts = "    ports: ['1-65535:1-65535']\n"
	t.Setenv("LAST", "65535")
	ranges := func(n int, text string) (out string) {
		for i := range n {
			out += fmt.Sprintf("  s%d:\n    image: web\n    %s\n", i, text)
		}
		return out
	}
	chain := func(n int) string { // the last one extends n services
		out := "  c1: {extends: web}\n"
		for i := 2; i <= n; i++ {
			out += fmt.Sprintf("  c%d: {extends: c%d}\n", i, i-1)
		}
		return out
	}
	aliases := "x-a: &a " + strings.Repeat("x", 1<<20) + "\n" + web + "    command: [" + strings.Repeat("*a ,", 100) + "x]\n"
	for name, c := range map[string]struct{ text, refusal string }{
		"small files":         {web + "    env_file: small\nsecrets:\n  s:\n    file: ./small\n  none:\n    file: /dev/null\n", ""},
		"a file that is away": {web + "secrets:\n  s:\n    file: nowhere\n", ""},
		"no YAML":             {"{", "did not find"},
		"long aliases":        {aliases, "aliases"},
		"second document":     {web + "---\n" + aliases, "aliases"},
		"env_file":            {web + "    env_file:\n    - small\n    - path: large\n", "larger than"},
		"variable":            {web + "    env_file: ${LARGE}\n", "larger than"},
		"extends":             {web + "    extends:\n      service: web\n      file: large\n", "larger than"},
		"include":             {"include:\n- path: [small, large]\n" + web, "larger than"},
		"default of variable": {web + "    env_file: ${NOWHERE:-large}\n", "larger than"},
		"by an include":       {"include: [part.yml]\n" + web, "larger than"},
		"by extends":          {web + "    extends:\n      service: db\n      file: part3.yml\n", "larger than"},
		"cycle":               {"include: [cycle.yml]\n" + web, "cycle.yml includes itself"},
		"unasked for":         {"include:\n- path: part2.yml\n  project_directory: project\n" + web, "endless device"},
		"home":                {web + "    env_file: ~/large\n", "larger than"},
		"a kernel's file":     {web + "    label_file: /proc/self/pagemap\n", "pagemap"},
		"growing together":    {web + "    label_file: [first, second]\n", "variables have more than 256 MiB"},
		"a variable of home":  {web + "    label_file: hidden\n", "variables have more than 256 MiB"},
		"a default of home":   {web + "    label_file: default\n", "variables have more than 256 MiB"},
		"growing for others":  {"include:\n- path: part4.yml\n  env_file: growing\n" + web, "variables have more than 256 MiB"},
		"named by an include": {"include:\n- path: named.yml\n  env_file: F.env\n" + web, "larger than"},
		"included by another": {"include:\n- path: over.yml\n  env_file: F.env\n" + web, "larger than"},
		"included twice":      {"include:\n- over.yml\n- path: over.yml\n  env_file: F.env\n" + web, "larger than"},
		"other case":          {"include:\n- Path: part4.yml\n  ENV_FILE: large\n" + web, "larger than"},
		"no included file":    {"include:\n- env_file: large\n" + web, "larger than"},
		"a legal variable":    {"include:\n- path: named.yml\n  env_file: small.env\n" + web, ""},
		"many times":          {web + "secrets:\n" + many, "variables have more than 256 MiB"},
		"growing variables":   {web + "    label_file: growing\n", "variables have more than 256 MiB"},
		"a port range":        {web + "    ports: ['1-2000']\n", ""},
		"all ports":           {web + allPorts, "service web has more than 16384 ports"},
		"port ranges":         {web + ranges(17, "ports: ['1-16000']"), "more than 262144 ports"},
		"with variables":      {web + ranges(5, "ports: ['1-${LAST}:1-${LAST}/udp']"), "more than 16384 ports"},
		"extended ranges":     {web + allPorts + ranges(5, "extends: web"), "more than 16384 ports"},
		"ranges of a file":    {web + ranges(5, "extends: {file: ports.yml, service: web}"), "more than 16384 ports"},
		"values of others":    {web + "    command: [" + strings.Repeat("a,", 3000) + "a]\n" + ranges(100, "extends: web"), "extend takes more than 64 MiB"},
		"text of others":      {web + "    command: " + strings.Repeat("a", 1<<20) + "\n" + ranges(70, "extends: web"), "extend takes more than 64 MiB"},
		"values of a file":    {web + ranges(70, "extends: {file: text.yml, service: web}"), "extend takes more than 64 MiB"},
		"many extend one":     {web + "    command: [" + strings.Repeat("a,", 20) + "a]\n" + ranges(50, "extends: web"), ""},
		"a long chain":        {web + chain(maxChain), "a chain of more than 100 services"},
		"a chain":             {web + chain(maxChain-1), ""},
		"secret":              {web + "secrets:\n  s:\n    file: large\n", "larger than"},
		"config":              {web + "configs:\n  c:\n    file: /dev/zero\n", "endless device"},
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
	if err := s.read(strings.NewReader(strings.Repeat("#", maxFile+1))); err == nil {
		t.Error("a standard input of more than the limit is read")
	}
}

// loadFile loads a Compose file and all files that it refers to.
func loadFile(t *testing.T, path string) error {
	t.Helper()
	s := composeSource{names: []string{path}, stack: "shop"}
	if err := s.read(strings.NewReader("")); err != nil {
		return err
	}
	r, err := s.load(t.Context())
	if err != nil {
		return err
	}
	return r.close()
}

func TestVariablesInComposeFileAreLimited(t *testing.T) {
	t.Setenv("H", strings.Repeat("x", 100<<10))
	for _, more := range []string{"", "    dns_opt: [a]\n"} { // the second variant needs the loader of the Compose Specification
		for count, refused := range map[int]bool{10: false, 1000: true} {
			text := "services:\n  web:\n    image: web\n" + more + "    labels:\n" + strings.Repeat("    - a=$H\n", count)
			path := filepath.Join(t.TempDir(), "compose.yml")
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			s := composeSource{names: []string{path}}
			if err := s.read(nil); err != nil {
				t.Fatal(err)
			}
			r, err := s.load(t.Context())
			if err == nil {
				err = r.close()
			}
			if refused != (err != nil && strings.Contains(err.Error(), "to more than 64 MiB")) {
				t.Errorf("%d times 100 KiB: %v", count, err)
			}
		}
	}
}
