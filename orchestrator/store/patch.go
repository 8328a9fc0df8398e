package store

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/fxamacker/cbor/v2"
	"github.com/moby/moby/api/types/swarm"
)

// patch contains the changed fields of an update. A task goes through five states, and each
// changes only a small part of it. A patch can only be applied to the version that it was
// created from, which Apply checks for each batch. The old and the new object share everything
// else.
type patch struct {
	fields []field
	// unknown are the fields with unknown content. If part of a field is known, it is also in
	// fields.
	unknown unknownFields
}

// field is the new value of a field.
type field struct {
	name  string
	value reflect.Value
}

// diff returns the fields in which two objects of the same kind differ. The fields of embedded
// structs are compared separately. swarm.Meta is ignored, because only the store writes it.
func diff(old, next Object) patch {
	var p patch
	a, b := reflect.ValueOf(old).Elem(), reflect.ValueOf(next).Elem()
	for _, at := range layoutOf(a.Type()).fields {
		was, is := a.FieldByIndex(at.index), b.FieldByIndex(at.index)
		if !identical(was, is) && !reflect.DeepEqual(was.Interface(), is.Interface()) {
			p.fields = append(p.fields, field{at.name, is})
		}
	}
	return p
}

// identical reports whether two values are the same or share all memory that they refer to,
// which is true for most fields of an updated object. Otherwise they may still be equal, but
// that is more expensive to check.
func identical(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			if !identical(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Slice:
		return a.Len() == b.Len() && a.UnsafePointer() == b.UnsafePointer()
	case reflect.Map, reflect.Pointer:
		return a.UnsafePointer() == b.UnsafePointer()
	case reflect.Interface, reflect.Array:
		return false
	default:
		return a.Equal(b)
	}
}

// apply returns the object after the change.
func (p patch) apply(old Object) Object {
	next := old.clone()
	v := reflect.ValueOf(next).Elem()
	layout := layoutOf(v.Type())
	for _, f := range p.fields {
		v.FieldByIndex(layout.byName[f.name]).Set(f.value)
	}
	return next
}

func (p patch) encode() ([]byte, error) {
	values := make(map[string]any, len(p.fields))
	for _, f := range p.fields {
		values[f.name] = f.value.Interface()
	}
	return encoding.Marshal(values)
}

func decodePatch(k Kind, data []byte) (*patch, error) {
	o, err := newObject(k)
	if err != nil {
		return nil, err
	}
	var values map[string]cbor.RawMessage
	if err := decoding.Unmarshal(data, &values); err != nil {
		return nil, fmt.Errorf("store: decode a change of a %s: %w", k, err)
	}
	t := reflect.TypeOf(o).Elem()
	layout := layoutOf(t)
	p := &patch{}
	for name, raw := range values {
		f := unknownField{CBOR: raw}
		value, unknown, err := layout.decode(t, name, f)
		if err != nil {
			return nil, err
		}
		if value.IsValid() {
			p.fields = append(p.fields, field{name, value})
		}
		if unknown {
			if p.unknown == nil {
				p.unknown = unknownFields{}
			}
			p.unknown[name] = f
		}
	}
	return p, nil
}

// layout describes the fields of a kind of objects.
type layout struct {
	fields []place
	byName map[string][]int
	meta   map[string]bool // names of the fields in swarm.Meta
}

type place struct {
	name  string
	index []int
}

// layouts caches the layouts by type.
var layouts sync.Map

func layoutOf(t reflect.Type) *layout {
	if l, ok := layouts.Load(t); ok {
		return l.(*layout)
	}
	l := &layout{byName: map[string][]int{}, meta: map[string]bool{}}
	for _, f := range reflect.VisibleFields(t) {
		if f.Anonymous || !f.IsExported() {
			continue
		}
		if inMeta(t, f.Index) {
			l.meta[f.Name] = true
			continue
		}
		tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		name := cmp.Or(tag, f.Name) // as in a whole object
		l.fields = append(l.fields, place{name, f.Index})
		l.byName[name] = f.Index
	}
	layouts.Store(t, l)
	return l
}

// inMeta reports whether a field belongs to swarm.Meta.
func inMeta(t reflect.Type, index []int) bool {
	return len(index) > 1 && t.FieldByIndex(index[:len(index)-1]).Type == reflect.TypeFor[swarm.Meta]()
}
