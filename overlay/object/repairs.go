package object

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Repairs counts the objects that were repaired after another program had changed them.
type Repairs struct {
	// drift has the changed objects until they are repaired, which may take several attempts. The caller serialises its use.
	drift map[Key]bool

	mu     sync.Mutex
	byKind map[string]uint64
}

// Add counts one repair.
func (r *Repairs) Add(kind string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byKind == nil {
		r.byKind = map[string]uint64{}
	}
	r.byKind[kind]++
}

// Counts returns the number of repairs by kind.
func (r *Repairs) Counts() map[string]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.byKind)
}

// Expect adds the objects that another program has changed between two readings.
func (r *Repairs) Expect(before, after Set) {
	drift := drifted(before, after)
	maps.Copy(drift, r.drift)
	r.drift = drift
}

// Retain forgets the changed objects that none of the ops concerns, since they need no repair.
func (r *Repairs) Retain(lists ...[]Op) {
	failed := map[Key]bool{}
	for _, op := range slices.Concat(lists...) {
		if r.drift[op.Object] {
			failed[op.Object] = true
		}
	}
	r.drift = failed
}

// Note counts and logs those of ops that repaired a changed object and succeeded.
func (r *Repairs) Note(log *slog.Logger, ops []Op, current Set) {
	const maxNamed = 10 // in one log line
	var names []string
	for _, op := range ops {
		have, there := current[op.Object]
		done := op.Remove && !there || !op.Remove && there && have == op.Value
		if !r.drift[op.Object] || !done {
			continue
		}
		delete(r.drift, op.Object)
		kind, name := op.Object.describe()
		r.Add(kind)
		what := "put back " + name
		if op.Remove {
			what = "removed " + name
		}
		names = append(names, what)
	}
	if len(names) == 0 {
		return
	}
	slices.Sort(names)
	log.Warn("repaired the overlay after another program changed it", "repairs", len(names), "what", strings.Join(names[:min(len(names), maxNamed)], ", "))
}

// drifted returns the objects that are not as we left them. Without an earlier
// reading nothing has drifted: what a previous process left is adopted.
func drifted(before, after Set) map[Key]bool {
	out := map[Key]bool{}
	if before == nil {
		return out
	}
	for o, v := range before {
		if after[o] != v {
			out[o] = true
		}
	}
	for o := range after {
		if _, known := before[o]; !known {
			out[o] = true
		}
	}
	return out
}
