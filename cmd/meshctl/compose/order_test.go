package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOrderBecomesLabels(t *testing.T) {
	t.Setenv("KEY", "sesame")
	const completed = "depends_on: {db: {condition: service_completed_successfully}}"
	for _, c := range []struct{ web, db, want, not string }{
		{completed, `restart: "no"`, `"mesh.once":"true"`, "Ignoring"},
		{completed, "deploy: {mode: replicated-job}", `"mesh.after":"db:completed"`, "mesh.once"},
		{"depends_on: [db], deploy: {labels: [mesh.after=db]}", "", `"mesh.after":"db"`, "started"},
		{"depends_on: [db], deploy: {labels: [mesh.after=other]}", "", `"mesh.after":"other,db:started"`, "Ignoring"},
		{"depends_on: [gone]", "", "depends_on.gone (no such service)", "mesh.after"},
		{"depends_on: {db: {condition: service_started, required: false}}", "profiles: [debug]", "shop_web", "mesh.after"},
		{"depends_on: [db]", "depends_on: [web]", "cycle: web -> db -> web", "shop_"},
		{"pre_start: [{image: x, command: echo $$A, environment: [KEY]}]", "", `[{\"command\":[\"echo\",\"$A\"],\"environment\":{\"KEY\":\"sesame\"}}]`, "Ignoring"},
		{"pre_start: [{command: a, per_replica: true}]", "", "options: pre_start.per_replica\n", "pre_start.command"},
		{"pre_start: [{command: a && b}]", "", "needs a shell", "shop_"},
		{"pre_start: [{command: sh -c 'a && b'}]", "", "mesh.pre-start", "needs a shell"},
		{"pre_start: [{command: app\u00a0migrate}]", "", "no-break space", "shop_"},
		{"pre_start: [{user: root}]", "", "the command is missing", "shop_"},
		{"pre_start: [{command: a}], deploy: {labels: [mesh.pre-start=b]}", "", "keep one of them", "shop_"},
	} {
		file := filepath.Join(t.TempDir(), "compose.yaml")
		if err := os.WriteFile(file, fmt.Appendf(nil, "services:\n  web: {image: x, %s}\n  db: {image: x, %s}\n", c.web, c.db), 0o600); err != nil {
			t.Fatal(err)
		}
		all, warning, err := deployedObjects(t, false, file)
		if got := fmt.Sprintf("%s %s %v", all, warning, err); !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("%s: got %s\nwant %s without %s", c.web, got, c.want, c.not)
		}
	}
}
