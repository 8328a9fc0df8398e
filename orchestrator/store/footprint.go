package store

import (
	"hash/fnv"
	"maps"
	"slices"
	"time"
)

// Footprint is what an attempt of a transaction has read, and what its batch writes. It is not part of the log. The leader appends the
// batch only if nothing that was read has been written since. So the result is the same as if transactions ran one after the other.
type Footprint struct {
	// Transaction is the same in all attempts.
	Transaction uint64
	// Index is the raft index of the state that was read.
	Index         uint64
	Reads, Writes Queries
	// Hold is how long the leader holds back conflicting batches after it has refused this attempt, so that the next one succeeds.
	// It is zero if there will be none.
	Hold time.Duration
}

// Conflicts reports whether one of two transactions writes what the other reads.
func (f *Footprint) Conflicts(g *Footprint) bool {
	return f.Reads.overlap(g.Writes) || f.Writes.overlap(g.Reads)
}

// StaleError is the ErrSequence of a batch that was refused because of what it had read. The proposer's store has caught up since.
type StaleError struct {
	// Release ends Footprint.Hold early.
	Release func()
}

func (*StaleError) Error() string { return ErrSequence.Error() }
func (*StaleError) Unwrap() error { return ErrSequence }

// Queries is a sorted set of hashes. Each stands for a way to read a table: as a whole, or by one key, name or value of an index. A
// change writes all queries that return its object before or after. A query that has found nothing counts too.
type Queries []uint64

func (a Queries) overlap(b Queries) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	return slices.ContainsFunc(a, func(q uint64) bool {
		_, found := slices.BinarySearch(b, q)
		return found
	})
}

// The ways to read a table. Indexes have their numbers.
const (
	wholeTable = -1 - iota
	byKey
	byName
)

// maxQueries limits a set, so that it fits into a call to the leader beside a batch of MaxBatch.
const maxQueries = 8192

// A larger set is replaced by one of these, which the opposite set of every transaction has.
const (
	readsAll  uint64 = 0
	writesAll uint64 = 1
)

// querySet collects queries. A nil set ignores them.
type querySet map[uint64]struct{}

func (s querySet) add(k Kind, by int, value string) {
	if s == nil || len(s) > maxQueries {
		return
	}
	h := fnv.New64a() // the same on all managers
	h.Write([]byte(k))
	h.Write([]byte{byte(by)})
	h.Write([]byte(value))
	s[h.Sum64()] = struct{}{}
}

// sorted returns the queries and always, or the wildcard in their place if there are too many.
func (s querySet) sorted(always, wildcard uint64) Queries {
	if len(s) > maxQueries {
		s = querySet{wildcard: {}}
	}
	out := slices.AppendSeq(Queries{always}, maps.Keys(s))
	slices.Sort(out)
	return out
}

// footprint returns that of changes to the state at an index, for which v has recorded the reads.
func (v *View) footprint(index uint64, changes []Change) *Footprint {
	writes := querySet{}
	for _, c := range changes {
		for _, o := range []Object{c.old, c.Object} {
			if o != nil {
				v.tableOf(c.Kind).queriesOf(o, writes)
			}
		}
	}
	return &Footprint{Index: index, Reads: v.reads.sorted(writesAll, readsAll), Writes: writes.sorted(readsAll, writesAll)}
}

func (t *table[T]) queriesOf(o Object, to querySet) {
	to.add(o.Kind(), wholeTable, "")
	to.add(o.Kind(), byKey, o.Key())
	if t.name != nil {
		to.add(o.Kind(), byName, t.name(o.(T)))
	}
	for number, ix := range t.indexes {
		for _, value := range ix.of(o.(T)) {
			to.add(o.Kind(), number, value)
		}
	}
}
