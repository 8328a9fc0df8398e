package label

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"
)

var update = flag.Bool("update", false, "write the tables of labels into the reference")

func TestReferenceIsCurrent(t *testing.T) {
	const path = "../../docs/reference.md"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rows, want := map[string]string{}, string(text)
	for _, l := range all {
		rows[l.section] += fmt.Sprintf("| `%s` | %s |\n", l.Example, l.doc)
	}
	for section, lines := range rows {
		marker := "<!-- generated from orchestrator/label: " + section + " -->\n\n"
		table := regexp.MustCompile(marker + `(\|.*\n)*`)
		if !table.MatchString(want) {
			t.Errorf("the reference lacks the line %q", marker)
		}
		want = table.ReplaceAllLiteralString(want, marker+"| label | effect |\n|---|---|\n"+lines)
	}
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if want != string(text) {
		t.Error("the reference is outdated: run go test ./orchestrator/label -update")
	}
}
