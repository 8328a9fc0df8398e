package store

import (
	"maps"
	"reflect"
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
)

// API clients send the version that their update is based on, so that they do not overwrite the changes
// of other clients. The control loops write to the same objects, for example the virtual IPs of a new
// service, and each write increases the version. Those writes must not make a client's update fail.

// objectID identifies an object of any kind.
type objectID struct {
	kind Kind
	key  string
}

// Current reports whether version includes the last change of o by a client. It may be older
// than the version of o if only the control loops have changed the object since.
func (v *View) Current(o Object, version uint64) bool {
	oldest, found := v.edits[objectID{o.Kind(), o.Key()}]
	if !found {
		oldest = Version(o)
	}
	return oldest <= version && version <= Version(o)
}

// noteEdit records the version of the last edit before an object changes. next is nil if the
// object is removed.
func (v *View) noteEdit(c Change, old, next Object) {
	fields := declarationOf(c.Kind).edited
	if len(fields) == 0 || old == nil {
		return
	}
	id := objectID{c.Kind, c.Key}
	switch _, found := v.edits[id]; {
	case next == nil || c.edits(fields, old, next):
		delete(v.edits, id)
	case !found:
		v.edits[id] = Version(old)
	}
}

// edits reports whether an update is from a client: it changes one of the fields, or nothing.
// Only clients send updates without changes. Nodes are an exception, because managers update
// them without changes to make transactions conflict while containers are being attached.
func (c Change) edits(fields []string, old, next Object) bool {
	if s, ok := old.(*Service); ok && (next.(*Service).ScaledSince(s) || onlyTranslates(s, next.(*Service))) {
		return false
	}
	p := c.patch
	if p == nil {
		full := diff(old, next)
		p = &full
	}
	return len(p.fields) == 0 && c.Kind != KindNode || slices.ContainsFunc(p.fields, func(f field) bool { return slices.Contains(fields, f.name) })
}

// onlyTranslates reports whether an update changes only translated routes. The leader does that when another service changes, and
// "docker stack deploy" must still be able to update the service with the version that it read before.
func onlyTranslates(old, next *Service) bool {
	a, b := old.Spec, next.Spec
	restBefore, restAfter := old.PreviousSpec, next.PreviousSpec
	if old.Active() == old.PreviousSpec && next.Active() == next.PreviousSpec {
		a, b, restBefore, restAfter = *old.PreviousSpec, *next.PreviousSpec, &old.Spec, &next.Spec
	}
	if maps.Equal(a.Labels, b.Labels) || !maps.Equal(label.WithoutTranslated(a.Labels), label.WithoutTranslated(b.Labels)) {
		return false
	}
	a.Labels, b.Labels = nil, nil
	return reflect.DeepEqual(a, b) && reflect.DeepEqual(restBefore, restAfter)
}
