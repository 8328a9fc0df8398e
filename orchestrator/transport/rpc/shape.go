package rpc

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"sync"
)

// shape describes how json.Unmarshal decodes arrays and objects for one type. The zero value is
// used for types for which this is unknown: interfaces, and types with their own decoder.
type shape struct {
	// element is the element type of a list or map, or nil.
	element reflect.Type
	// fields maps the JSON names of a struct's fields to their types. Ambiguous names are
	// omitted.
	fields map[string]reflect.Type
}

// member returns the type of an object's member, or nil if it is unknown. field reports whether
// it is a field of a struct.
func (s *shape) member(name []byte) (is reflect.Type, field bool) {
	if is, field = s.fields[string(name)]; field {
		return is, true
	}
	return s.element, false
}

// shapes caches the results of shapeOf.
var shapes sync.Map

// shapeOf returns the shape of t, or of the type that t points to. t may be nil.
func shapeOf(t reflect.Type) *shape {
	if t == nil {
		return &shape{}
	}
	if known, ok := shapes.Load(t); ok {
		return known.(*shape) //nolint:forcetypeassert // the map contains nothing else
	}
	s := &shape{}
	switch {
	case decodesItself(t):
	case t.Kind() == reflect.Pointer:
		s = shapeOf(t.Elem())
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array, t.Kind() == reflect.Map:
		s.element = t.Elem()
	case t.Kind() == reflect.Struct:
		s.fields = map[string]reflect.Type{}
		addFields(t, s.fields, map[string]bool{})
	}
	shapes.Store(t, s)
	return s
}

func decodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// addFields adds the fields of t and of embedded structs. seen contains all names so far.
func addFields(t reflect.Type, fields map[string]reflect.Type, seen map[string]bool) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		embedded := f.Type
		if embedded.Kind() == reflect.Pointer {
			embedded = embedded.Elem()
		}
		switch {
		case f.Tag.Get("json") == "-":
		case f.Anonymous && name == "" && embedded.Kind() == reflect.Struct:
			addFields(embedded, fields, seen)
		case f.IsExported():
			name = cmp.Or(name, f.Name)
			if fields[name] = f.Type; seen[name] {
				delete(fields, name)
			}
			seen[name] = true
		}
	}
}
