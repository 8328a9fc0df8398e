package ipvs

import "slices"

// Table selects the lookup table of Maglev. With any of them, a connection's hash leads to the same backend while the backends are
// unchanged. The tables differ in their cost, and in what happens when the backends change.
//
// Tables other than DefaultTable are meant for balancers that may evict the entry of a connection. Package nat leaves that to the kernel's
// conntrack, and chooses at random for such services.
type Table uint8

// The tables.
const (
	// DefaultTable is that of MaglevTable.
	DefaultTable Table = iota
	// NoTable takes the hash modulo the number of backends, by their weights. It costs nothing, but most hashes lead to another backend
	// after a change.
	NoTable
	// SmallTable and MediumTable are consistent, and have a fixed size. TableFor says which one suits some backends.
	SmallTable
	MediumTable
)

// minEntries is the least number of entries that TableFor leaves to a backend, so that shares are within five percent of the weights.
const minEntries = 20

// Size returns the number of entries, or zero if that depends on the backends.
func (t Table) Size() int {
	switch t {
	case SmallTable:
		return tinyTable
	case MediumTable:
		return smallTable
	case DefaultTable, NoTable:
	}
	return 0
}

// TableFor returns the smallest table that gives each backend its share. It returns NoTable for fewer than two backends, and if no
// table is large enough.
func TableFor(backends []Backend) Table {
	backends = reduced(slices.DeleteFunc(slices.Clone(backends), func(b Backend) bool { return b.Draining }))
	shares := 0
	for _, b := range backends {
		shares += int(b.Weight)
	}
	for _, t := range []Table{SmallTable, MediumTable} {
		if len(backends) > 1 && shares*minEntries <= t.Size() {
			return t
		}
	}
	return NoTable
}

// Fill returns the entries of the table, which are indexes of backends. It returns nil for NoTable.
func (t Table) Fill(backends []Backend) []int {
	switch {
	case t == DefaultTable:
		return MaglevTable(backends)
	case t.Size() == 0 || len(backends) == 0:
		return nil
	}
	return fillTable(reduced(backends), t.Size())
}

// reduced returns a copy of backends whose weights are divided by their greatest common divisor.
func reduced(backends []Backend) []Backend {
	var divisor uint16
	for _, b := range backends {
		for rest := max(b.Weight, 1); rest != 0; {
			divisor, rest = rest, divisor%rest
		}
	}
	out := slices.Clone(backends)
	for i := range out {
		out[i].Weight = max(out[i].Weight, 1) / divisor
	}
	return out
}
