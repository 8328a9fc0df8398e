package store

import (
	"iter"
	"slices"
)

// visibleRows reads a table through the scope of a view, and records the queries of a transaction.
type visibleRows[T Object] struct {
	table *table[T]
	view  *View
}

func (r visibleRows[T]) record(by int, value string) {
	var none T
	r.view.reads.add(none.Kind(), by, value)
}

func (r visibleRows[T]) get(key string) (none T) {
	r.record(byKey, key)
	if o, found := r.table.rows[key]; found && r.view.Sees(o) {
		return o
	}
	return none
}

func (r visibleRows[T]) byName(name string) T {
	r.record(byName, name)
	return r.get(r.table.names[name])
}

func (r visibleRows[T]) all() []T { return r.keep(r.unscoped().all()) }

func (r visibleRows[T]) by(ix int, value string) []T {
	r.record(ix, value)
	return r.keep(r.table.by(ix, value))
}

// each returns what by does, but in any order. It is for lookups that end early.
func (r visibleRows[T]) each(ix int, value string) iter.Seq[T] {
	r.record(ix, value)
	return r.filter(r.table.index(ix)[value])
}

// unscoped returns the whole table, including the rows that the scope hides.
func (r visibleRows[T]) unscoped() *table[T] {
	r.record(wholeTable, "")
	return r.table
}

func (r visibleRows[T]) keep(all []T) []T {
	if r.view.whole == nil || len(all) > 1 && r.view.SeesStack("") && r.view.Sees(all[0]) {
		return all
	}
	return slices.DeleteFunc(all, func(o T) bool { return !r.view.Sees(o) })
}

func (r visibleRows[T]) filter(rows map[string]T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, o := range rows {
			if r.view.Sees(o) && !yield(o) {
				return
			}
		}
	}
}
