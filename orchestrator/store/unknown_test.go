package store

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// laterSpec is a node's spec in a later version.
type laterSpec struct {
	Role, Availability string
	Zone               string
}

func encode(t *testing.T, v any) cbor.RawMessage {
	t.Helper()
	data, err := encoding.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// apply applies a change in the encoding of the log.
func apply(t *testing.T, s *Store, index uint64, c wireChange) {
	t.Helper()
	b, err := DecodeBatch(encode(t, wireBatch{Time: time.Unix(int64(index), 0).UTC(), Changes: []wireChange{c}}))
	if err == nil {
		err = s.Apply(index, b)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// copyOf returns a store that was restored from a snapshot of s, and the snapshot.
func copyOf(t *testing.T, s *Store) (*Store, string) {
	t.Helper()
	var snapshot bytes.Buffer
	if err := s.Snapshot()(&snapshot); err != nil {
		t.Fatal(err)
	}
	text, out := snapshot.String(), New()
	if err := out.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	return out, text
}

func (s *Store) unknownOf(key string) unknownFields {
	return s.view.unknown[objectID{KindNode, key}]
}

// A store must keep fields of later versions until they are replaced, including unknown parts
// of known fields, in the log and in snapshots.
func TestKeepUnknownFields(t *testing.T) {
	s := New()
	apply(t, s, 1, wireChange{Action: Create, Kind: KindNode, Key: "n", Body: encode(t, map[string]any{
		"ID": "n", "Rack": "r7", "Direct": true, "Version": map[string]uint64{"Index": 0},
	})})
	apply(t, s, 2, wireChange{Action: actionPatch, Kind: KindNode, Key: "n", Base: 1, Body: encode(t, map[string]any{
		"Spec": laterSpec{Role: "worker", Availability: "drain", Zone: "east"}, "Shelf": 3,
	})})
	for range 2 { // the second time after restoring a snapshot
		s.View(func(v *View) {
			if n := v.Node("n"); !n.Direct || n.Spec.Availability != "drain" || n.Version.Index != 2 {
				t.Fatalf("known fields of the node: %+v", n)
			}
		})
		var rack string
		var spec laterSpec
		unknown := s.unknownOf("n")
		if _, err := unknown["Rack"].unmarshal(&rack); err != nil || rack != "r7" {
			t.Errorf("unknown field: %q, %v", rack, err)
		}
		if _, err := unknown["Spec"].unmarshal(&spec); err != nil || spec.Zone != "east" {
			t.Errorf("partly known field: %+v, %v", spec, err)
		}
		if len(unknown) != 3 {
			t.Errorf("%d fields are kept, want Rack, Shelf and Spec", len(unknown))
		}
		s, _ = copyOf(t, s)
	}
	apply(t, s, 3, wireChange{Action: actionPatch, Kind: KindNode, Key: "n", Base: 2, Body: encode(t, map[string]any{
		"Spec": map[string]string{"Role": "worker"},
	})})
	if unknown := s.unknownOf("n"); len(unknown) != 2 || unknown["Spec"].CBOR != nil {
		t.Errorf("after Spec was replaced: %v", unknown)
	}
	apply(t, s, 4, wireChange{Action: Remove, Kind: KindNode, Key: "n", Base: 3})
	if len(s.view.unknown) != 0 {
		t.Error("unknown fields of a removed object remain")
	}
}

// A version that knows a field must read it from the snapshot of a version that did not.
func TestUnknownFieldsBecomeKnown(t *testing.T) {
	s := New()
	apply(t, s, 1, wireChange{Action: Create, Kind: KindNode, Key: "n", Body: encode(t, map[string]any{"ID": "n", "Rack": "r7"})})
	_, text := copyOf(t, s)
	later := strings.NewReader(strings.ReplaceAll(text, `"Rack"`, `"Stopping"`))
	if err := New().Restore(later); err == nil {
		t.Error("accepted a string for a boolean")
	}
	value, err := json.Marshal(unknownFields{"Stopping": {CBOR: encode(t, true)}, "DataAddr": {JSON: json.RawMessage(`"10.0.0.7"`)}})
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(text, `"Foreign":`)
	out := New()
	if err := out.Restore(strings.NewReader(head + `"Foreign":` + string(value) + "}\n")); err != nil {
		t.Fatal(err)
	}
	out.View(func(v *View) {
		if n := v.Node("n"); !n.Stopping || n.DataAddr.String() != "10.0.0.7" || len(out.unknownOf("n")) != 0 {
			t.Errorf("node %+v; still unknown: %v", n, out.unknownOf("n"))
		}
	})
}

// The snapshot of a later version contains new fields beside the others.
func TestUnknownFieldsInSnapshot(t *testing.T) {
	s := New()
	err := s.Restore(strings.NewReader(`{"Format":1,"Index":9,"Objects":1}
{"Kind":"node","Body":{"ID":"n","Version":{"Index":8},"CreatedAt":"2026-01-02T03:04:05Z","Direct":true,"Rack":"r7","Spec":{"Role":"worker","Zone":"east"}}}
`))
	if err != nil {
		t.Fatal(err)
	}
	s, _ = copyOf(t, s)
	s.View(func(v *View) {
		if n := v.Node("n"); !n.Direct || n.Spec.Role != "worker" || n.Version.Index != 8 {
			t.Errorf("known fields of the node: %+v", n)
		}
	})
	if unknown := s.unknownOf("n"); len(unknown) != 2 || string(unknown["Rack"].JSON) != `"r7"` {
		t.Errorf("unknown fields: %v", unknown)
	}
}

// The stored name of a field is that in its tag, also in patches.
func TestRenamedFieldKeepsItsStoredName(t *testing.T) {
	s := New()
	apply(t, s, 1, wireChange{Action: Create, Kind: KindTask, Key: "t", Body: encode(t, map[string]any{"ID": "t", "WayOut": true})})
	if _, snapshot := copyOf(t, s); !s.view.Task("t").HasGateway || !strings.Contains(snapshot, `"WayOut":true`) {
		t.Errorf("a whole task has lost the field: %s", snapshot)
	}
	apply(t, s, 2, wireChange{Action: actionPatch, Kind: KindTask, Key: "t", Base: 1, Body: encode(t, map[string]any{"WayOut": false})})
	if s.view.Task("t").HasGateway {
		t.Error("a patch has not changed the field")
	}
	if _, known := layoutOf(reflect.TypeFor[Task]()).byName["HasGateway"]; known {
		t.Error("patches use the Go name of the field")
	}
}
