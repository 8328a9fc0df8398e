// Package stored finds the values that an upgrade has lost. It reads plain JSON, because the product's types would hide a field that they
// no longer have.
package stored

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Object holds the values of an object that are not zero, by paths such as service.Spec.Name.
type Object map[string]any

func (o Object) add(path string, value any) Object {
	switch v := value.(type) {
	case map[string]any:
		for key, field := range v {
			o.add(path+"."+key, field)
		}
	case []any:
		for i, item := range v {
			o.add(fmt.Sprint(path, ".", i), item)
		}
	default:
		if !slices.Contains([]any{nil, "", false, json.Number("0"), "0001-01-01T00:00:00Z"}, v) {
			o[path] = v
		}
	}
	return o
}

// InJSON returns the items of a JSON array, or any other value as one object. Their paths begin with name.
func InJSON(t testing.TB, name string, text []byte) (objects []Object) {
	t.Helper()
	var value any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	items, isArray := value.([]any)
	if !isArray {
		items = []any{value}
	}
	for _, item := range items {
		objects = append(objects, Object{}.add(name, item))
	}
	return objects
}

// InBackup returns the objects of an unencrypted backup. Their paths begin with their kinds.
func InBackup(t testing.TB, file []byte) []Object {
	t.Helper()
	_, file, _ = bytes.Cut(file, []byte("\n"))
	snapshot, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	return InSnapshot(t, snapshot)
}

// InSnapshot is like InBackup for a snapshot of the store.
func InSnapshot(t testing.TB, snapshot io.Reader) (objects []Object) {
	t.Helper()
	d := json.NewDecoder(snapshot)
	for d.UseNumber(); d.More(); {
		var row struct {
			Kind string
			Body any
		}
		if err := d.Decode(&row); err != nil {
			t.Fatal(err)
		}
		if row.Body != nil {
			objects = append(objects, Object{}.add(row.Kind, row.Body))
		}
	}
	if len(objects) == 0 {
		t.Fatal("the snapshot has no objects")
	}
	return objects
}

// Allowed selects the paths that may differ. A nil pattern selects none.
type Allowed struct {
	// Changed values may be different, but must not be lost.
	Changed *regexp.Regexp
	// Lost values may also be missing.
	Lost *regexp.Regexp
}

// Check fails the test unless each object of before has one in after with all its values.
func (a Allowed) Check(t testing.TB, before, after []Object) {
	t.Helper()
	for _, o := range before {
		var closest Object
		most := 0
		for _, later := range after { // not all kinds have an ID, so the most similar object counts
			if n := o.shares(later); n > most {
				closest, most = later, n
			}
		}
		if lost := a.lost(o, closest); len(lost) > 0 {
			t.Errorf("a stored object has changed: %q", lost)
		}
	}
}

func (o Object) shares(other Object) (values int) {
	for path, value := range o {
		switch {
		case other[path] != value:
		case strings.HasSuffix(path, ".ID") && strings.Count(path, ".") == 1:
			values += len(o)
		default:
			values++
		}
	}
	return values
}

func (a Allowed) lost(o, later Object) (lost []string) {
	selects := func(pattern *regexp.Regexp, path string) bool { return pattern != nil && pattern.MatchString(path) }
	for path, value := range o {
		if now := later[path]; now != value && !selects(a.Lost, path) && (now == nil || !selects(a.Changed, path)) {
			lost = append(lost, fmt.Sprintf("%s was %.80v and is %.80v", path, fmt.Sprint(value), fmt.Sprint(now)))
		}
	}
	slices.Sort(lost)
	return lost
}
