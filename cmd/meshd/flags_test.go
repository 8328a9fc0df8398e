package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/test/support/need"
)

// documentedFlags returns the flags in the help, each with the name of its value, or "" if it takes none.
func documentedFlags(t *testing.T) map[string]string {
	t.Helper()
	var help bytes.Buffer
	run([]string{"--help"}, &help, io.Discard)
	flags := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^  --?(\S+) ?(\S*)`).FindAllStringSubmatch(help.String(), -1) {
		flags[m[1]] = m[2]
	}
	if len(flags) < 30 {
		t.Fatalf("only %d flags found in the help:\n%s", len(flags), &help)
	}
	return flags
}

// refused reports whether an error of parse is about the flags. The certificate files of examples do not exist.
func refused(err error) bool {
	return err != nil && !errors.Is(err, errHelpOrVersion) && !errors.Is(err, fs.ErrNotExist)
}

// configOf returns the configuration that args lead to, in a form that can be compared.
func configOf(t *testing.T, args ...string) meshd.Config {
	t.Helper()
	cfg, err := parse(args, io.Discard)
	if refused(err) {
		t.Errorf("meshd %s: %v", strings.Join(args, " "), err)
	}
	cfg.Logger = nil
	return cfg
}

// Each flag works as the help spells it, and means the same with an equals sign.
func TestFlagsInTheirDocumentedForm(t *testing.T) {
	// A flag gets the example for its own name, or else for the name of its value.
	examples := map[string]string{
		"directory": "/srv/meshd", "path": "/run/other.sock", "file": "/srv/file", "group": "docker", "port": "5000", "ports": "5000",
		"address": "tcp://127.0.0.1:2375", "engine": "unix:///run/engine.sock", "metrics-addr": "cluster:9323", "number": "4096",
		"mode": "off", "driver": "bridge", "kind": "ipvs", "list": "eth1", "networks": "all", "range": "10.9.0.0/16", "level": "DEBUG",
		"REGISTRY=HELPER": "example.com=pass", "H": "tcp://127.0.0.1:2375",
	}
	withTLS := []string{"--tlsverify", "--tlscacert=ca.pem", "--tlscert=cert.pem", "--tlskey=key.pem", "--host=tcp://127.0.0.1:2376"}
	for name, placeholder := range documentedFlags(t) {
		value, known := examples[name]
		if !known {
			value = examples[placeholder]
		}
		spaced, joined := []string{"--" + name, value}, []string{"--" + name + "=" + value}
		switch {
		case placeholder == "":
			spaced, joined = []string{"--" + name}, []string{"--" + name + "=true"}
		case value == "":
			t.Errorf("--%s %s needs an example in this test", name, placeholder)
			continue
		}
		var before []string
		if strings.HasPrefix(name, "tls") {
			before = withTLS
		}
		after := []string{"--log-level", "WARN"}
		got, want := configOf(t, slices.Concat(before, spaced, after)...), configOf(t, slices.Concat(before, joined, after)...)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s leads to %+v, but %s to %+v", spaced, got, joined, want)
		}
	}
}

func TestSpellingsOfDirectRouting(t *testing.T) {
	for args, want := range map[string]bool{
		"":                                      true,
		"--direct-routing auto":                 true,
		"--direct-routing off":                  false,
		"-direct-routing off":                   false,
		"--direct-routing=off":                  false,
		"--direct-routing":                      true,
		"--direct-routing --keep-firewall":      true,
		"--direct-routing -group docker":        true,
		"--direct-routing=true":                 true,
		"-direct-routing=false":                 false,
		"--direct-routing off --direct-routing": true,
	} {
		if got := configOf(t, strings.Fields(args)...).DirectRouting; got != want {
			t.Errorf("meshd %s: direct routing is %v, want %v", args, got, want)
		}
	}
}

// The manual, the packages and the advice in programs name only flags that exist, with values that they take.
func TestFlagsInTexts(t *testing.T) {
	need.Programs(t, "git")
	files := []string{"*.md", "*.go", "*.service", "cmd/packaging", ":!*_test.go", ":!test", ":!docs/commands.md"}
	list, err := exec.Command("git", append([]string{"-C", need.Path("."), "ls-files"}, files...)...).Output()
	if err != nil {
		t.Skip("needs a git checkout:", err)
	}
	flags := documentedFlags(t)
	var (
		named       = regexp.MustCompile(`\bmeshd (?:with )?--([a-z][a-z-]+)`)
		commandLine = regexp.MustCompile("(?:`meshd |MESHD_FLAGS=\")(--[a-z][^`\"\n]+)")
		withValue   = regexp.MustCompile("`(--([a-z-]+)[ =]([^` ]+))`")
		placeholder = regexp.MustCompile(`[ =]([A-Z]+\b|\$|%|<)`)
	)
	seen := 0
	for file := range strings.FieldsSeq(string(list)) {
		text, _ := os.ReadFile(need.Path(file)) // it may have been deleted
		for _, m := range named.FindAllStringSubmatch(string(text), -1) {
			if _, known := flags[m[1]]; !known && m[1] != "help" {
				t.Errorf("%s: %s: there is no such flag", file, m[0])
			}
		}
		var lines []string
		for _, m := range commandLine.FindAllStringSubmatch(string(text), -1) {
			lines = append(lines, m[1])
		}
		for _, m := range withValue.FindAllStringSubmatch(string(text), -1) {
			if value, ours := flags[m[2]]; ours && m[3] != value && m[2] != "host" { // docker and meshctl have a --host too
				lines = append(lines, m[1])
			}
		}
		for _, args := range slices.DeleteFunc(lines, placeholder.MatchString) {
			seen++
			if _, err := parse(strings.Fields(args), io.Discard); refused(err) {
				t.Errorf("%s: %s: %v", file, args, err)
			}
		}
	}
	if seen < 5 {
		t.Errorf("only %d command lines found", seen)
	}
}
