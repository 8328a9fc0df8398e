package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
)

// Each flag works as the help spells it, and with an equals sign.
func TestFlagsInTheirDocumentedForm(t *testing.T) {
	var help bytes.Buffer
	if err := run([]string{"--help"}, &help); err != nil {
		t.Fatal(err)
	}
	flags := regexp.MustCompile(`(?m)^  -(\S+) ?(\S*)`).FindAllStringSubmatch(help.String(), -1)
	if len(flags) < 4 {
		t.Fatalf("only %d flags found in the help:\n%s", len(flags), &help)
	}
	examples := map[string]string{"path": "/run/other.sock", "level": "debug"}
	for _, m := range flags {
		flag, value := "--"+m[1], examples[m[2]]
		forms := []string{flag + " " + value, flag + "=" + value}
		if m[2] == "" {
			forms = []string{flag, flag + "=true"}
		}
		for _, form := range forms {
			var out bytes.Buffer
			err := run(strings.Fields(form+" --version"), &out) // the version is printed only if all before it was taken for flags
			if err != nil || !strings.HasPrefix(out.String(), "meshd-http version") {
				t.Errorf("meshd-http %s --version: %q, %v; want the version", form, &out, err)
			}
		}
	}
}
