package overlay

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
)

// repairs counts the objects that were repaired after another program had changed them.
type repairs struct {
	// drift has the changed objects until they are repaired, which may take several attempts. Overlay.mu guards it.
	drift map[object]bool

	mu     sync.Mutex
	byKind map[string]uint64
}

func (r *repairs) add(kind string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byKind == nil {
		r.byKind = map[string]uint64{}
	}
	r.byKind[kind]++
}

func (r *repairs) counts() map[string]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.byKind)
}

// expect adds objects that another program has changed.
func (r *repairs) expect(drift map[object]bool) {
	maps.Copy(drift, r.drift)
	r.drift = drift
}

// retain forgets the changed objects that none of the ops concerns, since they need no repair.
func (r *repairs) retain(lists ...[]op) {
	failed := map[object]bool{}
	for _, op := range slices.Concat(lists...) {
		if r.drift[op.object] {
			failed[op.object] = true
		}
	}
	r.drift = failed
}

// note counts and logs those of ops that repaired a changed object and succeeded.
func (r *repairs) note(log *slog.Logger, ops []op, current objects) {
	const maxNamed = 10 // in one log line
	var names []string
	for _, op := range ops {
		have, there := current[op.object]
		done := op.remove && !there || !op.remove && there && have == op.value
		if !r.drift[op.object] || !done {
			continue
		}
		delete(r.drift, op.object)
		kind, name := op.object.describe()
		r.add(kind)
		what := "put back " + name
		if op.remove {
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
