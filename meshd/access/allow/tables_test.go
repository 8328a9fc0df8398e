package allow

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	templates "github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestEachFieldHasOneDecision(t *testing.T) {
	seen := map[string]bool{}
	var visit func(reflect.Type)
	visit = func(of reflect.Type) {
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
			of = of.Elem()
		}
		if of.Kind() == reflect.Interface || of.Kind() == reflect.Map && of.Elem().Kind() != reflect.String {
			t.Errorf("check.fields cannot look into %v", of)
		}
		if of.Kind() != reflect.Struct || of.PkgPath() == "net/netip" {
			return
		}
		seen[of.String()] = true
		row := fieldTable[of.String()]
		var names []string
		for f := range of.Fields() {
			if names = append(names, f.Name); !among(f.Name, row.admins) {
				visit(f.Type)
			}
		}
		slices.Sort(names)
		if decided := slices.Sorted(strings.FieldsSeq(row.free + " " + row.checked + " " + row.admins)); !slices.Equal(decided, names) {
			t.Errorf("%v has the fields %v, but fieldTable has %v", of, names, decided)
		}
	}
	for _, spec := range []any{swarm.ServiceSpec{}, swarm.NetworkSpec{}, swarm.SecretSpec{}, swarm.ConfigSpec{}} {
		visit(reflect.TypeOf(spec))
	}
	for name := range fieldTable {
		if !seen[name] {
			t.Errorf("no spec has the type %s", name)
		}
	}
}

func TestEachLabelHasOneDecision(t *testing.T) {
	for _, l := range label.All() {
		for _, on := range l.On {
			if slices.Contains([]label.Place{label.OnNode, label.OnEngine, label.OnCluster, label.OnContainer}, on) {
				continue // deployers cannot write these objects
			}
			row := labelTable[on]
			all := slices.Concat(row.free, row.checked, row.kept, row.admins)
			if n := len(slices.DeleteFunc(all, func(name string) bool { return name != l.Name })); n != 1 {
				t.Errorf("label %s of %s has %d decisions in labelTable, want one", l.Name, on, n)
			}
		}
	}
}

// FuzzPattern checks that a plain pattern covers what a node makes of its template.
func FuzzPattern(f *testing.F) {
	for _, seed := range []string{"{{.Service.Name}}-{{ .Task.Slot }}", "{{.Task.Name}}", "a{{if .Task.Slot}}_b{{end}}", "{{{.Node.ID}}}"} {
		f.Add(seed)
	}
	var s store.Service
	var v templates.Values
	s.Spec.Name, v.Service.Name, v.Task.Name, v.Task.Slot = "shop_web", "shop_web", "shop_web.2.id", "2"
	f.Fuzz(func(t *testing.T, text string) {
		if pattern := patternOf(text, &s); plainPattern.MatchString(pattern) {
			if name, err := templates.Expand(text, v); err != nil || !meet(pattern, name) {
				t.Errorf("%q has the pattern %q, but yields %q, %v", text, pattern, name, err)
			}
		}
	})
}
