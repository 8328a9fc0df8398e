package store

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"
)

// anyTable is a table of any kind. Objects that are passed to it have that kind.
type anyTable interface {
	// object returns an object, or nil if there is none.
	object(key string) Object
	putObject(o Object)
	remove(key string)
	// nameOf returns the unique name of an object, or "" if it has none. taken reports whether a stored object has it.
	nameOf(o Object) (name string, taken bool)
	// queriesOf adds the queries that return an object.
	queriesOf(o Object, to querySet)
	// appendTo appends all objects, sorted by key.
	appendTo(out []Object) []Object
	// copy returns a table with the same rows. It is for a single goroutine.
	copy() anyTable
}

// table contains the objects of one kind and its secondary indexes. An index maps a value, such
// as the ID of a service, to the objects that have it.
type table[T Object] struct {
	rows    map[string]T
	names   map[string]string // keys by name; nil for kinds without unique names
	name    func(T) string
	indexes []*index[T]
	// list contains the sorted rows. The first call of all creates it. Later changes are made in it, unless that takes longer
	// than to create it anew for the next call.
	list atomic.Pointer[[]T]
}

// index has nil rows in a copy of a table until it is used.
type index[T Object] struct {
	of   func(T) []string
	rows map[string]map[string]T
}

func (ix *index[T]) add(key string, o T) {
	for _, v := range ix.of(o) {
		set := ix.rows[v]
		if set == nil {
			set = map[string]T{}
			ix.rows[v] = set
		}
		set[key] = o
	}
}

func (t *table[T]) object(key string) Object {
	if o, ok := t.rows[key]; ok {
		return o
	}
	return nil // not a typed nil
}

func (t *table[T]) putObject(o Object) { t.put(o.(T)) }

func (t *table[T]) nameOf(o Object) (name string, taken bool) {
	if t.name == nil {
		return "", false
	}
	name = t.name(o.(T))
	_, taken = t.names[name]
	return name, taken
}

func (t *table[T]) appendTo(out []Object) []Object {
	for _, o := range t.all() {
		out = append(out, o)
	}
	return out
}

func (t *table[T]) copy() anyTable {
	out := &table[T]{rows: maps.Clone(t.rows), names: maps.Clone(t.names), name: t.name}
	for _, ix := range t.indexes {
		out.indexes = append(out.indexes, &index[T]{of: ix.of})
	}
	return out
}

// index returns the rows of an index.
func (t *table[T]) index(number int) map[string]map[string]T {
	ix := t.indexes[number]
	if ix.rows == nil {
		ix.rows = map[string]map[string]T{}
		for key, o := range t.rows {
			ix.add(key, o)
		}
	}
	return ix.rows
}

func newTable[T Object](name func(T) string, indexes ...func(T) []string) *table[T] {
	t := &table[T]{rows: map[string]T{}, name: name}
	if name != nil {
		t.names = map[string]string{}
	}
	for _, of := range indexes {
		t.indexes = append(t.indexes, &index[T]{of: of, rows: map[string]map[string]T{}})
	}
	return t
}

func (t *table[T]) put(o T) {
	key := o.Key()
	if old, ok := t.rows[key]; ok {
		t.unindex(old)
	}
	t.rows[key] = o
	t.updateList(key, []T{o})
	if t.names != nil {
		t.names[t.name(o)] = key
	}
	for _, ix := range t.indexes {
		if ix.rows != nil {
			ix.add(key, o)
		}
	}
}

func (t *table[T]) remove(key string) {
	if old, ok := t.rows[key]; ok {
		t.updateList(key, nil)
		t.unindex(old)
		delete(t.rows, key)
	}
}

// maxShifted is the number of rows up to which objects are inserted into the list, and removed from it.
const maxShifted = 16384

// updateList replaces the object with a key in the list, if there is one, by those of next. The caller holds the store's lock,
// so nobody reads the list.
func (t *table[T]) updateList(key string, next []T) {
	list := t.list.Load()
	if list == nil {
		return
	}
	at, found := slices.BinarySearchFunc(*list, key, func(o T, key string) int { return cmp.Compare(o.Key(), key) })
	switch {
	case found && len(next) == 1:
		(*list)[at] = next[0]
	case len(*list) > maxShifted:
		t.list.Store(nil)
	case found:
		*list = slices.Delete(*list, at, at+1)
	default:
		*list = slices.Insert(*list, at, next...)
	}
}

func (t *table[T]) unindex(o T) {
	key := o.Key()
	if t.names != nil {
		delete(t.names, t.name(o))
	}
	for _, ix := range t.indexes {
		for _, v := range ix.of(o) {
			delete(ix.rows[v], key)
			if len(ix.rows[v]) == 0 {
				delete(ix.rows, v)
			}
		}
	}
}

// all returns all objects, sorted by key. The caller may modify the slice.
func (t *table[T]) all() []T {
	list := t.list.Load()
	if list == nil {
		all := sorted(t.rows)
		list = &all
		t.list.Store(list)
	}
	return slices.Clone(*list)
}

func (t *table[T]) by(ix int, value string) []T { return sorted(t.index(ix)[value]) }

// sorted returns the objects sorted by key, so that the order is the same on all replicas.
func sorted[T Object](rows map[string]T) []T {
	if len(rows) == 0 {
		return nil
	}
	// Objects and their keys are scattered in memory. With the first bytes of each key at hand, most comparisons need neither.
	type row struct {
		first  uint64
		object T
	}
	list := make([]row, 0, len(rows))
	for key, o := range rows {
		var first [8]byte
		copy(first[:], key)
		list = append(list, row{binary.BigEndian.Uint64(first[:]), o})
	}
	slices.SortFunc(list, func(a, b row) int {
		if a.first != b.first {
			return cmp.Compare(a.first, b.first)
		}
		return cmp.Compare(a.object.Key(), b.object.Key())
	})
	out := make([]T, len(list))
	for i, r := range list {
		out[i] = r.object
	}
	return out
}
