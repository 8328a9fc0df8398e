package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestUsage checks that help and version succeed, and that usage errors are reported in one line.
func TestUsage(t *testing.T) {
	for _, c := range []struct {
		args, want string
		status     int
	}{
		{"--help", "\n  --data-path-port", 0},
		{"-h", "\n  --data-path-port", 0},
		{"--version", "meshd version ", 0},
		{"--nonsense", "not defined: -nonsense", 2},
		{"nonsense", `unexpected argument "nonsense"`, 2},
		{"--data-path-port x", "data-path-port", 2},
		{"--data-path-port 80", "80 is not in 1024-49151", 2},
		{"--balancer socket", "ebpf-socket", 2},
		{"--host tcp://192.0.2.1:2376", "--tlsverify", 2},
	} {
		var out, errs bytes.Buffer
		status := run(strings.Fields(c.args), &out, &errs)
		said, silent := out.String(), errs.String()
		if c.status != 0 {
			said, silent = silent, said
		}
		if status != c.status || !strings.Contains(said, c.want) || silent != "" {
			t.Errorf("meshd %s: status %d, out %q, errors %q", c.args, status, out.String(), errs.String())
		}
		if c.status != 0 && strings.Count(said, "\n") != 1 {
			t.Errorf("meshd %s: an error of several lines: %q", c.args, said)
		}
	}
}

func TestBalancer(t *testing.T) {
	for args, want := range map[string]string{
		"":                       "auto",
		"--balancer ipvs":        "ipvs",
		"--balancer ebpf-socket": "ebpf socket",
		"--balancer ebpf-packet": "ebpf packet",
	} {
		cfg, err := parse(strings.Fields(args), io.Discard)
		if got := strings.TrimSpace(cfg.Balancer + " " + cfg.BalancerMode); err != nil || got != want {
			t.Errorf("meshd %s: %q, %v; want %q", args, got, err, want)
		}
	}
}

func TestSocketIsNamedForAll(t *testing.T) {
	cfg, err := parse([]string{"--socket", "meshd.sock"}, io.Discard)
	if err != nil || !filepath.IsAbs(cfg.Socket) {
		t.Errorf("--socket meshd.sock is %s, %v", cfg.Socket, err)
	}
}

// TestDefaultFile checks that the example flags in the packaged configuration file are valid.
func TestDefaultFile(t *testing.T) {
	text, err := os.ReadFile("../packaging/meshd.default")
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for line := range strings.Lines(string(text)) {
		example, ok := strings.CutPrefix(line, "#   ")
		if !ok {
			continue
		}
		seen++
		flags, _, _ := strings.Cut(example, "  ")
		if _, err := parse(strings.Fields(flags), io.Discard); err != nil && !errors.Is(err, fs.ErrNotExist) { // example certificate files do not exist
			t.Errorf("%s: %v", flags, err)
		}
	}
	if seen < 5 {
		t.Errorf("only %d examples found", seen)
	}
}

// The manual's table of flags must be what --help prints.
func TestReferenceHasTheFlags(t *testing.T) {
	var help bytes.Buffer
	run([]string{"--help"}, &help, io.Discard)
	want := "| flag | effect |\n|---|---|\n"
	for _, m := range regexp.MustCompile(`(?m)^  --([a-z]\S+.*)\n\s+(.+)$`).FindAllStringSubmatch(help.String(), -1) {
		want += "| `--" + m[1] + "` | " + m[2] + " |\n"
	}
	page, err := os.ReadFile("../../docs/reference.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(string(page), want) || strings.Count(want, "\n") < 30 {
		t.Errorf("docs/reference.md does not end with this table:\n%s", want)
	}
}
