package connections

import (
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/policy"
)

const (
	// maxPorts limits the entries of a pair, and maxGroup those of a group.
	maxPorts, maxGroup = 32, 512
	// reserve is how many times its own size a group leaves free for others.
	reserve = 16
)

// limits has the capacity of a table, and the ages at which entries expire. The shorter one is for pairs and groups that have overflowed.
type limits struct {
	entries         int
	age, crowdedAge time.Duration
}

// table is a bounded set of entries. None displaces another, and a scanner fills only its own pairs and groups.
type table struct {
	limits
	rows map[Key]Entry
	// sizes counts the entries of each pair and group.
	sizes map[Key]int
}

func newTable(l limits) *table { return &table{limits: l, rows: map[Key]Entry{}, sizes: map[Key]int{}} }

// pair returns the key for all ports between the same ends.
func (k Key) pair() Key {
	k.Protocol, k.Port, k.Folded = 0, 0, true
	return k
}

// group returns the key for all peers of one kind that a service has in one direction. A connection between services belongs to its source.
func (k Key) group() Key {
	k = k.pair()
	if k.From.Kind == policy.Service || k.To.Kind != policy.Service {
		k.To = policy.Peer{Kind: k.To.Kind}
	}
	if k.From.Kind != policy.Service {
		k.From = policy.Peer{Kind: k.From.Kind}
	}
	return k
}

// place returns the key under which an entry is kept: its own, or a folded one.
func (t *table) place(k Key) Key {
	if _, known := t.rows[k]; known {
		return k
	}
	if t.sizes[k.group()] >= min(maxGroup, (t.entries-len(t.rows))/reserve) {
		return k.group()
	}
	if k.pair() != k.group() && t.sizes[k.pair()] >= maxPorts {
		return k.pair()
	}
	return k
}

// add merges an entry into the table, and reports whether there was room at least for a folded one.
func (t *table) add(e Entry) bool {
	e.Key = t.place(e.Key)
	old, known := t.rows[e.Key]
	if !known {
		return t.insert(e)
	}
	if e.First.Before(old.First) {
		old.First = e.First
	}
	if e.Last.After(old.Last) {
		old.Last = e.Last
	}
	old.Count += e.Count
	t.rows[e.Key] = old
	return true
}

func (t *table) insert(e Entry) bool {
	if len(t.rows) >= t.entries {
		return false
	}
	t.rows[e.Key] = e
	t.sizes[e.group()]++
	if e.pair() != e.group() {
		t.sizes[e.pair()]++
	}
	return true
}

// expire removes old entries.
func (t *table) expire(now time.Time) {
	old := t.rows
	*t = *newTable(t.limits)
	for k, e := range old {
		limit := t.age
		if !k.Folded && (old[k.pair()].Folded || old[k.group()].Folded) {
			limit = t.crowdedAge
		}
		if now.Sub(e.Last) < limit {
			t.insert(e)
		}
	}
}

// since returns the entries that were last seen at or after a time, the latest first.
func (t *table) since(from time.Time) []Entry {
	all := slices.DeleteFunc(slices.Collect(maps.Values(t.rows)), func(e Entry) bool { return e.Last.Before(from) })
	slices.SortFunc(all, func(a, b Entry) int { return b.Last.Compare(a.Last) })
	return all
}
