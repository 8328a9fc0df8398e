package policy

import (
	"strings"
	"testing"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/orchestrator/label"
)

// Whatever the names and notes are, the output is a stack file with just these labels.
func FuzzStackFile(f *testing.F) {
	for _, seed := range []string{"web:80, db", "[2001:db8::1]:53", "null", "1", "a\n  b:", "a\u2028  b:", "\x1b[2J"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) || len(text) > 63 || text == "<<" {
			t.Skip("not the name of a service in JSON")
		}
		out := stackFile(policyapi.Suggestion{Services: []policyapi.SuggestedLabels{{Name: text, From: text, To: "none", Notes: []string{text}}}})
		var file map[string]map[string]struct {
			Deploy struct{ Labels map[string]any }
		}
		err := yaml.Unmarshal([]byte(out), &file)
		if services := file["services"]; err != nil || len(services) != 1 || services[text].Deploy.Labels[label.AllowFrom] != text || strings.Contains(out, "\x1b") {
			t.Errorf("%q is read as %v, %v", out, file, err)
		}
	})
}
